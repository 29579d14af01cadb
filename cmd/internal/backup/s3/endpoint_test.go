package s3

import (
	"net/http"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// The tests in this file send no request. They expect the URLs that the SDK's client for S3 uses.

func TestAmazonURLs(t *testing.T) {
	for _, c := range []struct {
		cfg  Config
		want string // the URL, or a part of the error
	}{
		{Config{Bucket: "b-1"}, "https://b-1.s3.us-east-1.amazonaws.com/"},
		{Config{Bucket: "b-1", Region: "eu-future-9"}, "https://b-1.s3.eu-future-9.amazonaws.com/"},
		{Config{Bucket: "b-1", Region: "us-gov-west-1"}, "https://b-1.s3.us-gov-west-1.amazonaws.com/"},
		{Config{Bucket: "b-1", Region: "cn-north-1"}, "https://b-1.s3.cn-north-1.amazonaws.com.cn/"},
		{Config{Bucket: "b-1", Region: "cn-northwest-1"}, "https://b-1.s3.cn-northwest-1.amazonaws.com.cn/"},
		{Config{Bucket: "b-1", Region: "eusc-de-east-1"}, "https://b-1.s3.eusc-de-east-1.amazonaws.eu/"},
		{Config{Bucket: "b-1", Region: "EU (Frankfurt)"}, "want a name such as eu-central-1"},

		{Config{Bucket: "b-1", Region: "us-west-2", FIPS: true}, "https://b-1.s3-fips.us-west-2.amazonaws.com/"},
		{Config{Bucket: "b-1", Region: "us-west-2", DualStack: true}, "https://b-1.s3.dualstack.us-west-2.amazonaws.com/"},
		{Config{Bucket: "b-1", Region: "us-west-2", FIPS: true, DualStack: true}, "https://b-1.s3-fips.dualstack.us-west-2.amazonaws.com/"},
		{Config{Bucket: "b-1", Region: "us-gov-west-1", FIPS: true}, "https://b-1.s3-fips.us-gov-west-1.amazonaws.com/"},
		{Config{Bucket: "b-1", Region: "cn-north-1", DualStack: true}, "https://b-1.s3.dualstack.cn-north-1.amazonaws.com.cn/"},
		{Config{Bucket: "b-1", Region: "cn-north-1", FIPS: true}, "cn-north-1 has no FIPS endpoint"},

		{Config{Bucket: "b.1"}, "https://s3.us-east-1.amazonaws.com/b.1"},
		{Config{Bucket: "Old"}, "https://s3.us-east-1.amazonaws.com/Old"},
		{Config{Bucket: "b_1", DualStack: true}, "https://s3.dualstack.us-east-1.amazonaws.com/b_1"},
	} {
		b, err := Open(c.cfg)
		switch {
		case err != nil && !strings.Contains(err.Error(), c.want):
			t.Errorf("%+v: got %v, want %s", c.cfg, err, c.want)
		case err == nil && b.base.String() != c.want:
			t.Errorf("%+v: got %s, want %s", c.cfg, b.base, c.want)
		}
	}
}

func TestTheEnvironmentSelectsFIPSAndDualStack(t *testing.T) {
	const fips, dualStack = "AWS_USE_FIPS_ENDPOINT", "AWS_USE_DUALSTACK_ENDPOINT"
	for name, c := range map[string]struct {
		set  map[string]string
		want string
	}{
		"neither":                    {nil, "b-1.s3.eu-1.amazonaws.com"},
		"FIPS":                       {map[string]string{fips: "true"}, "b-1.s3-fips.eu-1.amazonaws.com"},
		"dual-stack":                 {map[string]string{dualStack: "TRUE"}, "b-1.s3.dualstack.eu-1.amazonaws.com"},
		"the profile":                {map[string]string{"AWS_PROFILE": "federal"}, "b-1.s3-fips.dualstack.us-west-2.amazonaws.com"},
		"a variable turns FIPS off":  {map[string]string{"AWS_PROFILE": "federal", fips: "false"}, "b-1.s3.dualstack.us-west-2.amazonaws.com"},
		"a variable turns IPv6 off":  {map[string]string{"AWS_PROFILE": "federal", dualStack: "false"}, "b-1.s3-fips.us-west-2.amazonaws.com"},
		"an endpoint overrides both": {map[string]string{"AWS_PROFILE": "federal", "AWS_ENDPOINT_URL_S3": "https://own.test"}, "own.test"},
	} {
		t.Run(name, func(t *testing.T) {
			environment(t, c.set)
			cfg, err := FromEnvironment(t.Context(), "b-1")
			testkit.Must(t, err)
			b, err := Open(cfg)
			testkit.Must(t, err)
			req, err := b.sign(t.Context(), &request{method: http.MethodGet, object: "a"})
			testkit.Must(t, err)
			if req.URL.Host != c.want {
				t.Errorf("got a request for %s, want one for %s", req.URL.Host, c.want)
			}
		})
	}
	environment(t, map[string]string{fips: "yes"})
	if _, err := FromEnvironment(t.Context(), "b-1"); err == nil || !strings.Contains(err.Error(), fips) {
		t.Errorf("%s=yes: got %v, want an error that names the variable", fips, err)
	}
}
