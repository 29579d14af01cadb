package s3

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sts"
)

// endpoint returns the S3 server's URL, or "" for Amazon's. As in the SDK's clients, the first of
// these applies, unless configured endpoints are to be ignored: AWS_ENDPOINT_URL_S3,
// AWS_ENDPOINT_URL, the profile's endpoint for S3, and its endpoint for all services.
func endpoint(ctx context.Context, found *aws.Config) (string, error) {
	if ignore, _, err := config.GetIgnoreConfiguredEndpoints(ctx, found.ConfigSources); ignore || err != nil {
		return "", err
	}
	if url := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL")); url != "" {
		return url, nil
	}
	for _, source := range found.ConfigSources {
		if profile, ok := source.(config.SharedConfig); ok {
			if url, ok, err := profile.GetServiceBaseEndpoint(ctx, "S3"); ok || err != nil {
				return url, err
			}
		}
	}
	return aws.ToString(found.BaseEndpoint), nil
}

// endpointVariant returns which of Amazon's endpoints the user has selected. A variable overrides
// the profile, even if it is false.
func endpointVariant(found *aws.Config) (fips, dualStack bool) {
	var env config.EnvConfig
	var profile config.SharedConfig
	for _, source := range found.ConfigSources {
		switch source := source.(type) {
		case config.EnvConfig:
			env = source
		case config.SharedConfig:
			profile = source
		}
	}
	fips = cmp.Or(env.UseFIPSEndpoint, profile.UseFIPSEndpoint) == aws.FIPSEndpointStateEnabled
	dualStack = cmp.Or(env.UseDualStackEndpoint, profile.UseDualStackEndpoint) == aws.DualStackEndpointStateEnabled
	return fips, dualStack
}

// hostLabel matches the bucket names that can be part of a host name. Amazon's certificates don't
// cover names with dots, and some old buckets have capital letters or underscores.
var hostLabel = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{1,61}[a-z0-9]$`)

// bucketURL returns the URL to which the names of objects are appended.
func (cfg Config) bucketURL() (*url.URL, error) {
	// The SDK for Go refuses an endpoint together with FIPS or dual-stack. AWS's reference for all
	// SDKs lets the endpoint win, so that the settings can still apply to the other services.
	if cfg.Endpoint != "" {
		at, err := url.Parse(strings.TrimSuffix(cfg.Endpoint, "/"))
		if err != nil || at.Host == "" || at.Scheme != "http" && at.Scheme != "https" {
			return nil, fmt.Errorf("endpoint %q of the S3 server, want a URL such as https://host:port", cfg.Endpoint)
		}
		return at.JoinPath(cfg.Bucket), nil
	}
	host, err := cfg.amazonHost()
	if err != nil {
		return nil, err
	}
	if hostLabel.MatchString(cfg.Bucket) {
		return &url.URL{Scheme: "https", Host: cfg.Bucket + "." + host, Path: "/"}, nil
	}
	return &url.URL{Scheme: "https", Host: host, Path: "/" + cfg.Bucket}, nil
}

// amazonHost returns the host of Amazon S3 in the region. China and the sovereign clouds have their
// own domains. The SDK exposes them only through the endpoints of its clients, of which the one
// for STS is linked anyway. Resolving an endpoint sends nothing.
func (cfg Config) amazonHost() (string, error) {
	// STS names its FIPS and dual-stack hosts differently from S3, so ask for the ordinary one.
	parameters := sts.EndpointParameters{Region: &cfg.Region}
	found, err := sts.NewDefaultEndpointResolverV2().ResolveEndpoint(context.Background(), parameters)
	domain, ok := strings.CutPrefix(found.URI.Host, "sts.")
	if err != nil || !ok || found.URI.Path != "" {
		return "", fmt.Errorf("AWS region %q, want a name such as eu-central-1", cfg.Region)
	}
	service := "s3"
	if cfg.FIPS {
		if strings.HasSuffix(domain, ".cn") {
			return "", fmt.Errorf("AWS region %s has no FIPS endpoint for S3: set AWS_USE_FIPS_ENDPOINT=false", cfg.Region)
		}
		service += "-fips"
	}
	if cfg.DualStack {
		service += ".dualstack"
	}
	return service + "." + domain, nil
}
