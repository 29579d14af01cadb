//go:build linux

package stored

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/manykv/manykv/internal/testkit"
)

const extension = ".tar.zst"

func pathOf(name string) string { return filepath.Join("testdata", name+extension) }

// storedNames returns the names of the files in testdata, without their extension.
func storedNames(t *testing.T) (names []string) {
	t.Helper()
	paths, err := filepath.Glob(pathOf("*"))
	testkit.Must(t, err)
	for _, path := range paths {
		names = append(names, strings.TrimSuffix(filepath.Base(path), extension))
	}
	return names
}

// pack adds a directory to testdata. It leaves out owners and times, and fails if a file names the directory itself.
func pack(t *testing.T, name, dir string, m *manifest) {
	t.Helper()
	text, err := json.Marshal(m)
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(filepath.Join(dir, manifestFile), text, 0o600))

	var packed bytes.Buffer
	compressor, err := zstd.NewWriter(&packed, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	testkit.Must(t, err)
	files := tar.NewWriter(compressor)
	testkit.Must(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			return files.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: path + "/", Mode: 0o700})
		}
		data, err := os.ReadFile(filepath.Join(dir, path))
		testkit.Must(t, err)
		if bytes.Contains(data, []byte(dir)) {
			t.Fatalf("%s contains a path of this machine", path)
		}
		testkit.Must(t, files.WriteHeader(&tar.Header{Name: path, Mode: 0o600, Size: int64(len(data))}))
		_, err = files.Write(data)
		return err
	}))
	testkit.Must(t, files.Close())
	testkit.Must(t, compressor.Close())
	testkit.Must(t, os.WriteFile(pathOf(name), packed.Bytes(), 0o644))
}

// unpack extracts a file of testdata into a new directory.
func unpack(t *testing.T, name string) (dir string, m *manifest) {
	t.Helper()
	packed, err := os.ReadFile(pathOf(name))
	testkit.Must(t, err)
	decompressor, err := zstd.NewReader(bytes.NewReader(packed))
	testkit.Must(t, err)
	defer decompressor.Close()
	dir = t.TempDir()
	files := tar.NewReader(decompressor)
	for {
		header, err := files.Next()
		if err == io.EOF {
			break
		}
		testkit.Must(t, err)
		if path := filepath.Join(dir, header.Name); header.Typeflag == tar.TypeDir {
			testkit.Must(t, os.MkdirAll(path, 0o700))
		} else {
			writeSparse(t, path, files, header.Size)
		}
	}
	text, err := os.ReadFile(filepath.Join(dir, manifestFile))
	testkit.Must(t, err)
	testkit.Must(t, json.Unmarshal(text, &m))
	return dir, m
}

// writeSparse skips blocks of zeros, because most of a small data directory is preallocated space.
func writeSparse(t *testing.T, path string, from io.Reader, size int64) {
	t.Helper()
	const blockBytes = 64 << 10
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	testkit.Must(t, err)
	testkit.Must(t, file.Truncate(size))
	buffer, zeros := make([]byte, blockBytes), make([]byte, blockBytes)
	for offset := int64(0); offset < size; offset += blockBytes {
		block := buffer[:min(blockBytes, size-offset)]
		_, err := io.ReadFull(from, block)
		testkit.Must(t, err)
		if !bytes.HasPrefix(zeros, block) {
			_, err = file.WriteAt(block, offset)
			testkit.Must(t, err)
		}
	}
	testkit.Must(t, file.Close())
}
