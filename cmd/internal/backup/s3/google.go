package s3

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// Google Cloud Storage ignores If-None-Match in a PUT. It has a condition of its own, but refuses
// that beside the x-amz headers of an AWS signature. So a conditional PUT is signed with
// GOOG4-HMAC-SHA256, which is Signature Version 4 with other constants, and takes the same key.

// isGoogle reports whether a key is an HMAC key of Google Cloud Storage. The host would not tell,
// because private endpoints can have any name.
func isGoogle(key aws.Credentials) bool { return strings.HasPrefix(key.AccessKeyID, "GOOG") }

// signForGoogle translates a conditional PUT without a query, and signs it.
func signForGoogle(req *http.Request, key aws.Credentials, now time.Time) {
	timestamp := now.UTC().Format("20060102T150405Z")
	headers := map[string]string{"host": req.Host, "x-goog-date": timestamp, "x-goog-if-generation-match": "0"}
	req.Header.Del("If-None-Match")
	for name := range req.Header {
		headers[strings.Replace(strings.ToLower(name), "x-amz-", "x-goog-", 1)] = req.Header.Get(name)
	}
	clear(req.Header)
	names := slices.Sorted(maps.Keys(headers))
	canonical := fmt.Appendf(nil, "%s\n%s\n\n", req.Method, req.URL.EscapedPath())
	for _, name := range names {
		req.Header.Set(name, headers[name])
		canonical = fmt.Appendf(canonical, "%s:%s\n", name, headers[name])
	}
	signed := strings.Join(names, ";")
	canonical = fmt.Appendf(canonical, "\n%s\n%s", signed, headers["x-goog-content-sha256"])

	const algorithm = "GOOG4-HMAC-SHA256"
	scope := timestamp[:8] + "/auto/storage/goog4_request"
	message := fmt.Sprintf("%s\n%s\n%s\n%x", algorithm, timestamp, scope, sha256.Sum256(canonical))
	mac := []byte("GOOG4" + key.SecretAccessKey)
	for _, text := range append(strings.Split(scope, "/"), message) {
		mac = digest(hmac.New(sha256.New, mac), []byte(text))
	}
	req.Header.Set("Authorization", fmt.Sprintf("%s Credential=%s/%s, SignedHeaders=%s, Signature=%x",
		algorithm, key.AccessKeyID, scope, signed, mac))
}
