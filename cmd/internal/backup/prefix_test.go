package backup

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

func TestAnS3DirectoryNeedsNoSlash(t *testing.T) {
	const single = "manykv-20200101T000000Z.backup"
	keys := []string{"prod/" + segmentName(1), "nightly/" + single, "both", "both/" + single}
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch query := r.URL.Query(); {
		case r.URL.Path == "/b/prod" || query.Get("prefix") == "prod": // a policy allows only prod/*
			w.WriteHeader(http.StatusForbidden)
		case query.Has("list-type"):
			fmt.Fprint(w, "<ListBucketResult>")
			for _, key := range keys {
				if strings.HasPrefix(key, query.Get("prefix")) {
					fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", key)
				}
			}
			fmt.Fprint(w, "</ListBucketResult>")
		case slices.Contains(keys, strings.TrimPrefix(r.URL.Path, "/b/")):
			w.Header().Set("ETag", `"e"`)
			fmt.Fprint(w, "content")
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	defer mock.Close()
	awsEnvironment(t, mock.URL)
	for name, isDir := range map[string]bool{"prod": true, "nightly": true, "both": false, "pro": false} {
		p := place(t, "s3://b/"+name)
		if got := p.Resolve(t.Context()).IsDir(); got != isDir {
			t.Errorf("%s is a directory: got %t, want %t", name, got, isDir)
		}
		if got, want := p.AsDir().path("x"), "s3://b/"+name+"/x"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		p.Close()
	}
}
