package main

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/moby/buildkit/frontend/dockerfile/instructions"
)

// build returns the image for one architecture.
func build(commands []instructions.Command, context, arch string, created time.Time) (v1.Image, error) {
	image := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	config := v1.Config{ExposedPorts: map[string]struct{}{}, Volumes: map[string]struct{}{}}
	for _, command := range commands {
		switch c := command.(type) {
		case *instructions.CopyCommand:
			layer, err := copyLayer(c, context, created)
			if err != nil {
				return nil, err
			}
			history := v1.History{Created: v1.Time{Time: created}, CreatedBy: c.String()}
			if image, err = mutate.Append(image, mutate.Addendum{Layer: layer, History: history}); err != nil {
				return nil, err
			}
		case *instructions.EnvCommand:
			for _, pair := range c.Env {
				config.Env = append(config.Env, pair.Key+"="+pair.Value)
			}
		case *instructions.ExposeCommand:
			for _, port := range c.Ports {
				config.ExposedPorts[port] = struct{}{}
			}
		case *instructions.VolumeCommand:
			for _, volume := range c.Volumes {
				config.Volumes[volume] = struct{}{}
			}
		case *instructions.HealthCheckCommand:
			config.Healthcheck = &v1.HealthConfig{
				Test: c.Health.Test, Interval: c.Health.Interval, Timeout: c.Health.Timeout,
				StartPeriod: c.Health.StartPeriod, Retries: c.Health.Retries,
			}
		case *instructions.UserCommand:
			config.User = c.User
		case *instructions.StopSignalCommand:
			config.StopSignal = c.Signal
		case *instructions.EntrypointCommand:
			config.Entrypoint = c.CmdLine
		case *instructions.CmdCommand:
			config.Cmd = c.CmdLine
		default:
			return nil, fmt.Errorf("%s is not supported", command.Name())
		}
	}
	file, err := image.ConfigFile()
	if err != nil {
		return nil, err
	}
	file = file.DeepCopy()
	file.OS, file.Architecture, file.Created, file.Config = "linux", arch, v1.Time{Time: created}, config
	return mutate.ConfigFile(image, file)
}

// copyLayer returns the layer that one COPY makes: a file, or an empty directory.
func copyLayer(c *instructions.CopyCommand, context string, created time.Time) (v1.Layer, error) {
	if len(c.SourcePaths) != 1 {
		return nil, fmt.Errorf("%s: want one source", c)
	}
	source, err := os.Open(filepath.Join(context, c.SourcePaths[0]))
	if err != nil {
		return nil, err
	}
	defer source.Close()
	info, err := source.Stat()
	if err != nil {
		return nil, err
	}
	header := &tar.Header{Typeflag: tar.TypeReg, Name: strings.TrimPrefix(c.DestPath, "/"), Mode: 0o755, ModTime: created, Size: info.Size()}
	if info.IsDir() {
		header.Typeflag, header.Name, header.Size = tar.TypeDir, header.Name+"/", 0
	}
	if c.Chown != "" {
		if _, err := fmt.Sscanf(c.Chown, "%d:%d", &header.Uid, &header.Gid); err != nil {
			return nil, fmt.Errorf("%s: want numbers as the owner: %w", c, err)
		}
	}
	var content bytes.Buffer
	archive := tar.NewWriter(&content)
	if err := archive.WriteHeader(header); err != nil {
		return nil, err
	}
	if !info.IsDir() {
		if _, err := io.Copy(archive, source); err != nil {
			return nil, err
		}
	}
	if err := archive.Close(); err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content.Bytes())), nil }
	return tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer))
}
