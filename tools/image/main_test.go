package main

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/validate"
)

// TestImage builds the image of the project's own Dockerfile.
func TestImage(t *testing.T) {
	t.Setenv("SOURCE_DATE_EPOCH", "1700000000")
	args := []string{"../../deploy/Dockerfile", "registry.example:5000/manykv:1.2.3", t.TempDir()}
	for _, arch := range []string{"amd64", "arm64"} {
		context := t.TempDir()
		if err := os.Mkdir(filepath.Join(context, "data"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(context, "manykv"), []byte("for "+arch), 0o600); err != nil {
			t.Fatal(err)
		}
		args = append(args, arch+"="+context)
	}
	if err := run(args); err != nil {
		t.Fatal(err)
	}

	index, name := only(t, args[2])
	if name != "1.2.3" {
		t.Errorf("the tag is %q", name)
	}
	if err := validate.Index(index); err != nil {
		t.Error(err)
	}
	manifest, err := index.IndexManifest()
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"amd64", "arm64"} {
		descriptor := manifest.Manifests[i]
		if descriptor.Platform.Architecture != want {
			t.Errorf("image %d is for %s, want %s", i, descriptor.Platform, want)
		}
		image, err := index.Image(descriptor.Digest)
		if err != nil {
			t.Fatal(err)
		}
		checkConfig(t, image, want)
		checkFiles(t, image, want)
	}
}

// only returns the one named index in an OCI layout.
func only(t *testing.T, dir string) (v1.ImageIndex, string) {
	t.Helper()
	root, err := layout.ImageIndexFromPath(dir)
	if err != nil {
		t.Fatal(err)
	}
	manifest, err := root.IndexManifest()
	if err != nil || len(manifest.Manifests) != 1 {
		t.Fatalf("got %v, %v, want one index", manifest, err)
	}
	index, err := root.ImageIndex(manifest.Manifests[0].Digest)
	if err != nil {
		t.Fatal(err)
	}
	return index, manifest.Manifests[0].Annotations["org.opencontainers.image.ref.name"]
}

func checkConfig(t *testing.T, image v1.Image, arch string) {
	t.Helper()
	file, err := image.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}
	c := file.Config
	if file.Architecture != arch || file.OS != "linux" || file.Created.Unix() != 1700000000 {
		t.Errorf("the image is for %s/%s, created %v", file.OS, file.Architecture, file.Created)
	}
	if c.User != "65532:65532" || !slices.Equal(c.Entrypoint, []string{"/manykv"}) || !slices.Equal(c.Cmd, []string{"server"}) {
		t.Errorf("it runs %q %q as %s", c.Entrypoint, c.Cmd, c.User)
	}
	if _, ok := c.Volumes["/data"]; !ok || !slices.Contains(c.Env, "MANYKV_DATA_DIR=/data") {
		t.Errorf("volumes %v, variables %q", c.Volumes, c.Env)
	}
	if !slices.Contains(c.Env, "GODEBUG=disablethp=1") {
		t.Errorf("the variables %q leave huge pages on for Go's heap", c.Env)
	}
	for _, port := range []string{"7400/tcp", "7400/udp", "9400/tcp"} {
		if _, ok := c.ExposedPorts[port]; !ok {
			t.Errorf("port %s is missing in %v", port, c.ExposedPorts)
		}
	}
	if h := c.Healthcheck; h == nil || !slices.Equal(h.Test, []string{"CMD", "/manykv", "health"}) || h.Interval != 5*time.Second {
		t.Errorf("the health check is %+v", h)
	}
}

func checkFiles(t *testing.T, image v1.Image, arch string) {
	t.Helper()
	files := mutate.Extract(image)
	defer files.Close()
	got, err := io.ReadAll(files)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(got), "for "+arch) {
		t.Errorf("the image for %s has another program", arch)
	}
}
