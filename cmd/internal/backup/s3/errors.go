package s3

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"io/fs"
	"net/http"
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

// permissions has the same list as docs/backup-storage.md. A backup also reads, because it looks
// for an object before it creates one.
const permissions = "backups need s3:PutObject, s3:AbortMultipartUpload, s3:GetObject and s3:ListBucket, " +
	"--keep and --keep-for need s3:DeleteObject, and a KMS key needs kms:GenerateDataKey and kms:Decrypt"

// hints tell operators how to react to common errors.
var hints = map[string]string{
	"NoSuchBucket":                 "create the bucket first",
	"ExpiredToken":                 "the session has expired: get new credentials",
	"InvalidAccessKeyId":           "the access key was deleted or is for another server: check AWS_ENDPOINT_URL",
	"SignatureDoesNotMatch":        "the secret key does not belong to the access key",
	"AccessDenied":                 "the credentials lack a permission: " + permissions,
	"RequestTimeTooSkewed":         "set this machine's clock",
	"PermanentRedirect":            "the bucket is in another region: set AWS_REGION",
	"AuthorizationHeaderMalformed": "the bucket is in another region: set AWS_REGION",
	"EntityTooLarge":               "the server has a lower limit for the parts of an upload",
}

// Is makes the error for a missing object match fs.ErrNotExist.
func (e *Error) Is(target error) bool {
	return target == fs.ErrNotExist && e.Status == http.StatusNotFound && (e.Code == "" || e.Code == "NoSuchKey")
}

func (e *Error) isNotImplemented() bool {
	return e.Status == http.StatusNotImplemented || e.Code == "NotImplemented"
}

// mayRejectCondition reports whether a write might succeed without its condition. Servers have no
// common code for that, and a proxy that drops the header invalidates the signature.
func (e *Error) mayRejectCondition() bool {
	return e.isNotImplemented() || e.Code == "SignatureDoesNotMatch" ||
		e.Status == http.StatusBadRequest && !e.isTooLarge() && e.Code != "ExpiredToken"
}

func (e *Error) isTooLarge() bool {
	return e.Status == http.StatusRequestEntityTooLarge || e.Code == "EntityTooLarge"
}

// credentialsError is the reason why there are no credentials for a request. It does not unwrap,
// because a missing token file must not pass for a missing object.
type credentialsError struct{ error }
