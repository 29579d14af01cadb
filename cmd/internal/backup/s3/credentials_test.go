package s3

import (
	"crypto/sha1"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// issuer stands in for Amazon's services that issue credentials, and issues different ones each
// time: the token service (STS), the portal for single sign-on, and the agent on an EKS host. It
// fails the test if it receives a request for an EC2 instance's metadata service.
type issuer struct {
	*httptest.Server
	t     *testing.T
	mu    sync.Mutex // guards the fields below
	asked int
	lasts time.Duration
	fails int // status of all answers; 0: none
}

func (i *issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.asked++
	if i.fails != 0 {
		w.WriteHeader(i.fails)
		return
	}
	until := time.Now().Add(i.lasts).UTC()
	action := r.FormValue("Action")
	switch {
	case strings.HasPrefix(r.URL.Path, "/latest/"):
		i.t.Errorf("%s %s: the metadata service is asked", r.Method, r.URL)
	case r.URL.Path == "/v1/credentials" && r.Header.Get("Authorization") == "pod's token":
		fmt.Fprintf(w, `{"AccessKeyId":"agent%d","SecretAccessKey":"s","Token":"t","Expiration":%q}`, i.asked, until.Format(time.RFC3339Nano))
	case r.URL.Path == "/federation/credentials" && r.Header.Get("X-Amz-Sso_bearer_token") == "signed in" && r.FormValue("role_name") == "backup":
		fmt.Fprintf(w, `{"roleCredentials":{"accessKeyId":"sso%d","secretAccessKey":"s","sessionToken":"t","expiration":%d}}`, i.asked, until.UnixMilli())
	case action == "AssumeRoleWithWebIdentity" && r.FormValue("WebIdentityToken") == "pod's token" && r.FormValue("RoleArn") == "arn:aws:iam::1:role/backup",
		action == "AssumeRole" && strings.Contains(r.Header.Get("Authorization"), "Credential=d/") && r.FormValue("RoleArn") == "arn:aws:iam::1:role/backup":
		fmt.Fprintf(w, `<%sResponse><%[1]sResult><Credentials><SessionToken>t</SessionToken><SecretAccessKey>s</SecretAccessKey>
			<Expiration>%s</Expiration><AccessKeyId>sts%d</AccessKeyId></Credentials></%[1]sResult></%[1]sResponse>`, action, until.Format(time.RFC3339Nano), i.asked)
	default:
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, "<ErrorResponse><Error><Type>Sender</Type><Code>AccessDenied</Code><Message>not you</Message></Error></ErrorResponse>")
	}
}

const (
	credentialsFile = `
[default]
aws_access_key_id = d
aws_secret_access_key = ds

[other]
aws_access_key_id = o
aws_secret_access_key = os
aws_session_token = ot
`
	configFile = `
[default]
region = eu-1
s3 =
  region = nested

[profile other]
region = eu-2
endpoint_url = http://h:1

[profile program]
credential_process = echo '{"Version": 1, "AccessKeyId": "p", "SecretAccessKey": "ps"}'

[profile role]
role_arn = arn:aws:iam::1:role/backup
source_profile = default

[profile sso]
sso_start_url = https://sso.example/start
sso_region = eu-1
sso_account_id = 1
sso_role_name = backup

[profile signed-out]
sso_start_url = https://other.example/start
sso_region = eu-1
sso_account_id = 1
sso_role_name = backup

[profile instance]
role_arn = arn:aws:iam::1:role/backup
credential_source = Ec2InstanceMetadata

[profile empty]
region = eu-3

[profile federal]
region = us-west-2
use_fips_endpoint = true
use_dualstack_endpoint = true
aws_access_key_id = f
aws_secret_access_key = fs

[profile lab]
endpoint_url = http://profile
services = lab

[profile ignoring]
ignore_configured_endpoint_urls = true
services = lab

[services lab]
s3 =
  endpoint_url = http://profile-s3
`
)

// environment gives the process an AWS environment in which the issuer is the only server.
func environment(t *testing.T, set map[string]string) *issuer {
	t.Helper()
	i := &issuer{t: t, lasts: time.Hour}
	i.Server = httptest.NewServer(i)
	t.Cleanup(i.Close)
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	dir := t.TempDir()
	signedIn := filepath.Join(dir, ".aws/sso/cache", fmt.Sprintf("%x.json", sha1.Sum([]byte("https://sso.example/start"))))
	for name, text := range map[string]string{
		filepath.Join(dir, "credentials"): credentialsFile,
		filepath.Join(dir, "config"):      configFile,
		filepath.Join(dir, "token"):       "pod's token",
		signedIn:                          fmt.Sprintf(`{"accessToken": "signed in", "expiresAt": %q}`, time.Now().Add(time.Hour).UTC().Format(time.RFC3339)),
	} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	all := map[string]string{
		"HOME": dir, "AWS_CONFIG_FILE": filepath.Join(dir, "config"), "AWS_SHARED_CREDENTIALS_FILE": filepath.Join(dir, "credentials"),
		"AWS_EC2_METADATA_SERVICE_ENDPOINT": i.URL, "AWS_ENDPOINT_URL_STS": i.URL, "AWS_ENDPOINT_URL_SSO": i.URL,
	}
	for name, value := range set {
		all[name] = strings.NewReplacer("DIR", dir, "ISSUER", i.URL).Replace(value)
	}
	for name, value := range all {
		t.Setenv(name, value)
	}
	return i
}

// pods are the variables that Kubernetes sets in pods that have a role. They have no files.
var pods = map[string]map[string]string{
	"service account": {"AWS_CONFIG_FILE": "DIR/none", "AWS_SHARED_CREDENTIALS_FILE": "DIR/none", "AWS_WEB_IDENTITY_TOKEN_FILE": "DIR/token", "AWS_ROLE_ARN": "arn:aws:iam::1:role/backup"},
	"pod identity":    {"AWS_CONFIG_FILE": "DIR/none", "AWS_SHARED_CREDENTIALS_FILE": "DIR/none", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": "DIR/token", "AWS_CONTAINER_CREDENTIALS_FULL_URI": "ISSUER/v1/credentials"},
}

func TestFromEnvironment(t *testing.T) {
	for name, c := range map[string]struct {
		set  map[string]string
		want string // key id, secret, token, region, endpoint
	}{
		"files":            {nil, "d ds  eu-1 "},
		"another profile":  {map[string]string{"AWS_PROFILE": "other"}, "o os ot eu-2 http://h:1"},
		"variables":        {map[string]string{"AWS_ACCESS_KEY_ID": "v", "AWS_SECRET_ACCESS_KEY": "vs", "AWS_REGION": "r", "AWS_ENDPOINT_URL": "http://e"}, "v vs  r http://e"},
		"endpoint of S3":   {map[string]string{"AWS_ENDPOINT_URL": "http://e", "AWS_ENDPOINT_URL_S3": "http://s3"}, "d ds  eu-1 http://s3"},
		"program":          {map[string]string{"AWS_PROFILE": "program"}, "p ps  us-east-1 "},
		"role":             {map[string]string{"AWS_PROFILE": "role"}, "sts1 s t us-east-1 "},
		"single sign-on":   {map[string]string{"AWS_PROFILE": "sso"}, "sso1 s t us-east-1 "},
		"service account":  {pods["service account"], "sts1 s t us-east-1 "},
		"pod identity":     {pods["pod identity"], "agent1 s t us-east-1 "},
		"missing files":    {map[string]string{"AWS_CONFIG_FILE": "DIR/none", "AWS_SHARED_CREDENTIALS_FILE": "DIR/none"}, "no credentials for S3: set AWS_ACCESS_KEY_ID"},
		"half of the keys": {map[string]string{"AWS_PROFILE": "empty", "AWS_ACCESS_KEY_ID": "v"}, "no credentials for S3: set AWS_ACCESS_KEY_ID"},
		"unknown profile":  {map[string]string{"AWS_PROFILE": "none"}, "profile, none"},
		"signed out":       {map[string]string{"AWS_PROFILE": "signed-out"}, "profile signed-out: "},
		"instance":         {map[string]string{"AWS_PROFILE": "instance"}, "profile instance: "},
		"role of another":  {map[string]string{"AWS_PROFILE": "role", "AWS_ROLE_ARN": "x", "AWS_WEB_IDENTITY_TOKEN_FILE": "DIR/token"}, "AccessDenied: not you"},
	} {
		t.Run(name, func(t *testing.T) {
			environment(t, c.set)
			cfg, err := FromEnvironment(t.Context(), "b")
			got := ""
			if err == nil {
				k, failed := cfg.Credentials.Retrieve(t.Context())
				got, err = fmt.Sprintf("%s %s %s %s %s", k.AccessKeyID, k.SecretAccessKey, k.SessionToken, cfg.Region, cfg.Endpoint), failed
			}
			if err != nil {
				got = err.Error()
				t.Log(got)
			}
			if got != c.want && (err == nil || !strings.Contains(got, c.want)) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// TestEndpointPrecedence only reads the configuration: it sends no request.
func TestEndpointPrecedence(t *testing.T) {
	const all, onlyS3, ignore = "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"
	for name, c := range map[string]struct {
		set  map[string]string
		want string
	}{
		"the profile's for S3 beats its general one": {map[string]string{"AWS_PROFILE": "lab"}, "http://profile-s3"},
		"the general variable beats the profile":     {map[string]string{"AWS_PROFILE": "lab", all: "http://all"}, "http://all"},
		"the variable for S3 beats all others":       {map[string]string{"AWS_PROFILE": "lab", all: "http://all", onlyS3: "http://s3"}, "http://s3"},
		"empty variables are not set":                {map[string]string{"AWS_PROFILE": "lab", all: "", onlyS3: ""}, "http://profile-s3"},
		"a variable ignores the profile":             {map[string]string{"AWS_PROFILE": "lab", ignore: "true"}, ""},
		"a variable ignores variables":               {map[string]string{all: "http://all", onlyS3: "http://s3", ignore: "true"}, ""},
		"the profile ignores variables":              {map[string]string{"AWS_PROFILE": "ignoring", onlyS3: "http://s3"}, ""},
		"a variable stops the profile from ignoring": {map[string]string{"AWS_PROFILE": "ignoring", ignore: "false"}, "http://profile-s3"},
	} {
		t.Run(name, func(t *testing.T) {
			environment(t, c.set)
			if cfg, err := FromEnvironment(t.Context(), "b"); err != nil || cfg.Endpoint != c.want {
				t.Errorf("got %q, %v, want %q", cfg.Endpoint, err, c.want)
			}
		})
	}
}

// TestCredentialsAreRenewed before they expire. If there are no new ones, the old ones stay in use until then.
func TestCredentialsAreRenewed(t *testing.T) {
	for name, set := range pods {
		t.Run(name, func(t *testing.T) {
			i := environment(t, set)
			cfg, err := FromEnvironment(t.Context(), "b")
			if err != nil {
				t.Fatal(err)
			}
			get := func() string {
				k, err := cfg.Credentials.Retrieve(t.Context())
				if err != nil {
					return err.Error()
				}
				return strings.TrimLeft(k.AccessKeyID, "agents")
			}
			i.lasts = renewBefore - time.Minute
			if got := get() + get(); got != "12" {
				t.Errorf("got %s, want others each time, because they expire soon", got)
			}
			i.fails = http.StatusInternalServerError
			if got := get(); got != "2" {
				t.Errorf("got %s, want the old ones", got)
			}
			i.fails, i.lasts = 0, -time.Second
			get()
			i.fails = http.StatusInternalServerError
			if got := get(); len(got) < 9 {
				t.Errorf("got %s after they expired, want an error", got)
			}
			i.fails, i.lasts = 0, time.Hour
			if next, kept := get(), get(); next == "2" || next != kept {
				t.Errorf("got %s and %s, want new ones, which are kept", next, kept)
			}
		})
	}
}

// TestReplacedFile: a long upload starts to use new keys when they replace the old ones in a file.
func TestReplacedFile(t *testing.T) {
	environment(t, nil)
	first, err := chain{}.Retrieve(t.Context())
	if err != nil || !first.CanExpire || time.Until(first.Expires) > renewBefore+rereadAfter {
		t.Errorf("got %+v, %v, want that the file is read again soon", first, err)
	}
	if err := os.WriteFile(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), []byte(strings.ReplaceAll(credentialsFile, "= d", "= new")), 0o600); err != nil {
		t.Fatal(err)
	}
	if next, err := (chain{}).Retrieve(t.Context()); err != nil || next.AccessKeyID != "new" {
		t.Errorf("got %+v, %v, want the new ones", next, err)
	}
}
