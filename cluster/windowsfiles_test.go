package cluster

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

func TestCertificatesAndKeysThatWindowsSaved(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		encodings := []encoding.Encoding{
			unicode.UTF8BOM, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), unicode.UTF16(unicode.BigEndian, unicode.UseBOM),
		}
		c := newCluster(t, len(encodings), nil)
		for i, saveAs := range encodings {
			cfg := c.Configs[i]
			for _, file := range []*string{&cfg.CAFile, &cfg.CertFile, &cfg.KeyFile, &cfg.GossipKeyFile} {
				text, err := os.ReadFile(*file)
				testkit.Must(t, err)
				text, err = saveAs.NewEncoder().Bytes(bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n")))
				testkit.Must(t, err)
				*file = filepath.Join(t.TempDir(), filepath.Base(*file))
				testkit.Must(t, os.WriteFile(*file, text, 0o600))
			}
			if name, err := NameIn(cfg.CertFile, cfg.KeyFile); err != nil || name != cfg.Name {
				t.Errorf("%v: got the name %q, %v, want %q", saveAs, name, err, cfg.Name)
			}
		}
		c.StartAll()
	})
}
