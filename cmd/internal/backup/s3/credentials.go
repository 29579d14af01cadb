package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/smithy-go/logging"

	"github.com/manykv/manykv/internal/host/publicca"
)

// FromEnvironment returns the configuration of a bucket according to the environment and the files
// of the AWS tools. It does not connect to any server.
func FromEnvironment(ctx context.Context, bucket string) (Config, error) {
	if err := publicca.Trust(); err != nil { // for the store, and for the services that issue credentials
		return Config{}, err
	}
	found, err := load(ctx)
	if err != nil {
		return Config{}, err
	}
	cfg := Config{
		Bucket: bucket, Region: found.Region,
		Credentials: aws.NewCredentialsCache(chain{}, func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = renewBefore }),
	}
	if c, ok := found.HTTPClient.(*awshttp.BuildableClient); ok {
		cfg.TLS = c.GetTransport().TLSClientConfig
		cfg.TLS.NextProtos = nil // the SDK offers HTTP/2, which a Bucket does not speak
	}
	cfg.FIPS, cfg.DualStack = endpointVariant(&found)
	cfg.Endpoint, err = endpoint(ctx, &found)
	return cfg, err
}

func load(ctx context.Context) (aws.Config, error) {
	return config.LoadDefaultConfig(ctx,
		config.WithEC2IMDSClientEnableState(imds.ClientDisabled),
		config.WithDefaultRegion("us-east-1"), // servers other than Amazon's expect it
		config.WithLogger(logging.Nop{}),
		config.WithCredentialsCacheOptions(func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = 0 }), // chain is cached already
		config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) {
			// The agent that gives a pod its credentials is on the same host, which a proxy cannot
			// reach.
			o.HTTPClient = awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) { t.Proxy = nil })
		}),
	)
}

const (
	// renewBefore is how long before their expiry credentials are replaced.
	renewBefore = 5 * time.Minute
	// rereadAfter is how long credentials without an expiry are used before their file is read
	// again.
	rereadAfter = 10 * time.Second
	// lookupTimeout bounds a look-up, which may call a server or run a program.
	lookupTimeout = time.Minute
)

// ErrNoCredentials means that neither the environment nor a file has credentials or says where to
// get them.
var ErrNoCredentials = errors.New("no credentials for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, choose a profile in ~/.aws with AWS_PROFILE, or give the pod a role")

// chain looks up credentials as the AWS tools do. It starts over each time, because files may have
// changed.
type chain struct{}

func (chain) Retrieve(ctx context.Context) (aws.Credentials, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found, err := load(ctx)
	if err != nil {
		return aws.Credentials{}, err
	}
	if aws.IsCredentialsProvider(found.Credentials, (*ec2rolecreds.Provider)(nil)) { // the last resort
		return aws.Credentials{}, ErrNoCredentials
	}
	c, err := found.Credentials.Retrieve(ctx)
	if profile := os.Getenv("AWS_PROFILE"); err != nil && profile != "" {
		return c, fmt.Errorf("profile %s: %w", profile, err)
	}
	if err == nil && !c.CanExpire {
		c.CanExpire, c.Expires = true, time.Now().Add(renewBefore+rereadAfter)
	}
	return c, err
}

// HandleFailToRefresh keeps credentials in use until they expire. aws.CredentialsCache calls it if
// it cannot get new ones, with an expiry that is earlier by renewBefore.
func (chain) HandleFailToRefresh(_ context.Context, c aws.Credentials, err error) (aws.Credentials, error) {
	c.Expires = c.Expires.Add(renewBefore)
	if time.Now().Before(c.Expires) {
		return c, nil
	}
	return aws.Credentials{}, err
}
