package backup

import (
	"context"
	"fmt"
	"hash/crc32"
	"io"
)

// Retention reads a whole base before it deletes the files that the base replaces. A plain base has
// its own checksums. The backup process cannot decrypt an encrypted one, so it records a
// Fingerprint while it writes.

// Fingerprint identifies the stored bytes of an encrypted file.
type Fingerprint struct {
	Size int64  `json:"size"`
	CRC  uint32 `json:"crc"`
}

// Write adds bytes to the fingerprint.
func (f *Fingerprint) Write(b []byte) (int, error) {
	f.Size += int64(len(b))
	f.CRC = crc32.Update(f.CRC, castagnoli, b)
	return len(b), nil
}

// storeBase writes a base and its marker, and sets b.Encrypted and b.Marked.
func (p *Place) storeBase(ctx context.Context, b *Base, cluster string, write func(io.Writer) error) error {
	if err := p.writeEmpty(ctx, markerName(*b)); err != nil {
		return err
	}
	written := &Fingerprint{}
	err := p.write(ctx, b.Name, &Manifest{Cluster: cluster}, func(to io.Writer) error {
		if e, ok := to.(encrypted); ok {
			written = e.written
		}
		return write(to)
	})
	if err != nil {
		_ = p.removeMarker(ctx, *b) // it is harmless without its base
		return err
	}
	b.Encrypted, b.Marked = *written, true
	return nil
}

// checkBase looks for damage in a base without decrypting it. Unless whole is set, it reads only
// enough to notice truncation.
func (p *Place) checkBase(ctx context.Context, b Base, whole bool) error {
	s, isEncrypted, err := p.openStored(ctx, b.Name)
	if err != nil {
		return err
	}
	if isEncrypted {
		defer s.close()
		err = checkEncrypted(ctx, s, b.Encrypted, whole)
	} else {
		var r *Reader
		if r, err = p.read(ctx, b.Name, s, false); err != nil {
			return err
		}
		defer r.Close()
		if whole {
			err = Config{}.Verify(ctx, r)
		}
	}
	if err != nil {
		return fmt.Errorf("%s: %w", p.path(b.Name), err)
	}
	return nil
}

func checkEncrypted(ctx context.Context, s *stored, want Fingerprint, whole bool) error {
	if _, err := readPublicPart(ctx, s); err != nil || want.Size == 0 {
		return err
	}
	if s.size != want.Size {
		return damaged("it has %d bytes, want %d", s.size, want.Size)
	}
	if !whole {
		return nil
	}
	in := &cursor{ctx: ctx, stored: s}
	defer in.close()
	var got Fingerprint
	for got.Size < s.size {
		if ctx.Err() != nil { // reading files does not check ctx
			return context.Cause(ctx)
		}
		n := min(smallBytes, s.size-got.Size)
		if _, err := io.CopyN(&got, io.NewSectionReader(in, got.Size, n), n); err != nil {
			return err
		}
	}
	if got != want {
		return damaged("it has a wrong checksum")
	}
	return nil
}
