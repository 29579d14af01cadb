package s3

import (
	"cmp"
	"crypto/tls"
	"encoding/xml"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"

	sdk "github.com/aws/aws-sdk-go-v2/aws/retry"
)

// Error is the server's response to a request that it refused.
type Error struct {
	XMLName xml.Name `xml:"Error"`
	Status  int      `xml:"-"` // 200 if the server had started to respond before it failed
	Code    string   // such as NoSuchBucket
	Message string
}

func (e *Error) Error() string {
	text := cmp.Or(e.Code, http.StatusText(e.Status))
	if e.Message != "" {
		text += ": " + e.Message
	}
	if hint := hints[e.Code]; hint != "" {
		text += " (" + hint + ")"
	}
	return fmt.Sprintf("the S3 server answers %d %s", e.Status, text)
}

// hints tell operators how to react to common errors.
var hints = map[string]string{
	"NoSuchBucket":                 "create the bucket first",
	"ExpiredToken":                 "the session has expired: get new credentials",
	"InvalidAccessKeyId":           "the access key was deleted or is for another server: check AWS_ENDPOINT_URL",
	"SignatureDoesNotMatch":        "the secret key does not belong to the access key",
	"AccessDenied":                 "the credentials lack a permission: backups need s3:PutObject and s3:AbortMultipartUpload, restores s3:GetObject, directories s3:ListBucket, --keep s3:DeleteObject",
	"RequestTimeTooSkewed":         "set this machine's clock",
	"PermanentRedirect":            "the bucket is in another region: set AWS_REGION",
	"AuthorizationHeaderMalformed": "the bucket is in another region: set AWS_REGION",
	"EntityTooLarge":               "the server has a lower limit for the parts of an upload",
}

// IsNotFound reports whether an object does not exist.
func IsNotFound(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Status == http.StatusNotFound && (e.Code == "" || e.Code == "NoSuchKey")
}

// credentialsError is the reason why there are no credentials for a request.
type credentialsError struct{ error }

func (e credentialsError) Unwrap() error { return e.error }

var (
	// temporary are the codes of errors that may be temporary, whatever the status. Digests differ
	// when data was damaged in transit.
	temporary = []string{"InternalError", "ServiceUnavailable", "SlowDown", "RequestTimeout", "BadDigest", "IncompleteBody"}
	// lookups decides which errors of the AWS SDK may be temporary.
	lookups = sdk.NewStandard()
)

// retryable reports whether a request may succeed if it is sent again.
func retryable(err error) bool {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Status >= 500 && e.Status != http.StatusNotImplemented || e.Status == http.StatusTooManyRequests || slices.Contains(temporary, e.Code)
	}
	if errors.As(err, new(credentialsError)) {
		return lookups.IsErrorRetryable(err)
	}
	unknown, ok := errors.AsType[*net.DNSError](err)
	return !errors.As(err, new(*tls.CertificateVerificationError)) && (!ok || !unknown.IsNotFound)
}
