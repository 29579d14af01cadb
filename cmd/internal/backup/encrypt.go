package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"filippo.io/age"

	"github.com/manykv/manykv/internal/textfile"
)

// An encrypted file is an ordinary age file (age-encryption.org/v1), so `age --decrypt` turns it into a backup. Its
// header has one more stanza, which age ignores: a frame with the JSON of the manifest's cluster and chain. That is
// all that retention and a backup process need, so they work without the private key.

const (
	ageMagic     = "age-encryption.org/v1\n"
	publicStanza = "manykv"
)

// ErrEncrypted means that the private key for a backup is missing.
var ErrEncrypted = errors.New("the backup is encrypted")

// EncryptTo makes the place encrypt what is written to it. Each public key's private key can decrypt it.
func (p *Place) EncryptTo(publicKeys []string) error {
	for _, key := range publicKeys {
		key = strings.TrimSpace(key)
		if strings.Contains(strings.ToUpper(key), "AGE-SECRET-KEY") {
			return errors.New("this is a private key; want its public key, which begins with age1")
		}
		recipients, err := age.ParseRecipients(strings.NewReader(key))
		if err != nil {
			return fmt.Errorf("want a public key as age-keygen prints it, which begins with age1: %w", err)
		}
		p.recipients = append(p.recipients, recipients...)
	}
	if len(p.recipients) == 0 {
		return nil
	}
	_, err := age.Encrypt(io.Discard, p.recipients...) // age refuses to mix post-quantum keys with others
	return err
}

// ErrNeedsEncryption means that a backup process would add plaintext to an encrypted archive.
var ErrNeedsEncryption = errors.New("the archive is encrypted, but no public key was given")

// checkEncryption returns an error if the place would continue after an encrypted file in plaintext.
func (p *Place) checkEncryption(ctx context.Context, previous string) error {
	if len(p.recipients) > 0 {
		return nil
	}
	s, isEncrypted, err := p.openStored(ctx, previous)
	if err != nil {
		return err
	}
	s.close()
	if isEncrypted {
		return fmt.Errorf("%s: %w", p.text, ErrNeedsEncryption)
	}
	return nil
}

// DecryptWith makes the place decrypt with the private keys in some files.
func (p *Place) DecryptWith(paths []string) error {
	for _, path := range paths {
		text, err := textfile.Read(path)
		if err != nil {
			return err
		}
		identities, err := age.ParseIdentities(bytes.NewReader(text))
		if err != nil { // its text may quote the key
			return fmt.Errorf("%s: want a file as age-keygen writes it, with a line that begins with AGE-SECRET-KEY-", path)
		}
		p.identities = append(p.identities, identities...)
	}
	return nil
}

// AllowReadingBack lets this process decrypt what it writes, with a key that exists only in its memory.
func (p *Place) AllowReadingBack() error {
	if len(p.recipients) == 0 {
		return nil
	}
	if _, hybrid := p.recipients[0].(*age.HybridRecipient); hybrid {
		key, err := age.GenerateHybridIdentity()
		if err == nil {
			p.recipients, p.identities = append(p.recipients, key.Recipient()), append(p.identities, key)
		}
		return err
	}
	key, err := age.GenerateX25519Identity()
	if err == nil {
		p.recipients, p.identities = append(p.recipients, key.Recipient()), append(p.identities, key)
	}
	return err
}

// publicPart carries the unencrypted part of a manifest in an age header. As a recipient it adds the stanza, and as
// an identity it finds it.
type publicPart struct {
	beside age.Recipient // age requires the same labels from all recipients, so the stanza joins those of a real one
	frame  []byte
}

func (p *publicPart) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	stanzas, _, err := p.WrapWithLabels(fileKey)
	return stanzas, err
}

func (p *publicPart) WrapWithLabels(fileKey []byte) (stanzas []*age.Stanza, labels []string, err error) {
	if labelled, ok := p.beside.(age.RecipientWithLabels); ok {
		stanzas, labels, err = labelled.WrapWithLabels(fileKey)
	} else {
		stanzas, err = p.beside.Wrap(fileKey)
	}
	return append(stanzas, &age.Stanza{Type: publicStanza, Body: p.frame}), labels, err
}

func (p *publicPart) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	for _, s := range stanzas {
		if s.Type == publicStanza {
			p.frame = s.Body
		}
	}
	return nil, age.ErrIncorrectIdentity
}

// encrypted is a target whose content is encrypted.
type encrypted struct {
	target
	plain   io.WriteCloser
	written *Fingerprint // the fingerprint of what the target has received
}

func (p *Place) encrypt(to target, m *Manifest) (target, error) {
	text, err := json.Marshal(&Manifest{Cluster: m.Cluster, Chain: m.Chain})
	if err != nil {
		return nil, err
	}
	public := &publicPart{beside: p.recipients[0], frame: endFrame(append(beginFrame(nil), text...))}
	written := &Fingerprint{}
	plain, err := age.Encrypt(io.MultiWriter(to, written), append([]age.Recipient{public}, p.recipients[1:]...)...)
	return encrypted{target: to, plain: plain, written: written}, err
}

func (e encrypted) Write(b []byte) (int, error) { return e.plain.Write(b) }

func (e encrypted) Expect(size int64) {
	if hinter, ok := e.target.(sizeHinter); ok {
		hinter.Expect(size)
	}
}

func (e encrypted) Commit(ctx context.Context) error {
	if err := e.plain.Close(); err != nil {
		return err
	}
	return e.target.Commit(ctx)
}

// readPublicPart returns the cluster and chain of an encrypted file.
func readPublicPart(ctx context.Context, s *stored) (*Manifest, error) {
	in := &cursor{ctx: ctx, stored: s}
	defer in.close()
	var public publicPart
	_, err := age.Decrypt(io.NewSectionReader(in, 0, s.size), &public)
	if public.frame == nil {
		return nil, in.explain(err)
	}
	text, err := frameBody(public.frame)
	if err != nil {
		return nil, err
	}
	var m Manifest
	if err := json.Unmarshal(text, &m); err != nil {
		return nil, damaged("its header: %w", err)
	}
	return &m, nil
}

// decrypt returns the content of an encrypted file. Closing it closes the file.
func (p *Place) decrypt(ctx context.Context, s *stored) (*stored, error) {
	if len(p.identities) == 0 {
		return nil, ErrEncrypted
	}
	in := &cursor{ctx: ctx, stored: s}
	plain, size, err := age.DecryptReaderAt(in, s.size, p.identities...)
	in.close() // the file may wait long until its blocks are read
	if errors.As(err, new(*age.NoIdentityMatchError)) {
		return nil, fmt.Errorf("%w with another key", ErrEncrypted)
	}
	if err != nil {
		return nil, in.explain(err)
	}
	from := func(_ context.Context, offset int64) (io.ReadCloser, error) {
		return decrypted{io.NewSectionReader(plain, offset, size-offset), in}, nil
	}
	return &stored{size: size, from: from, close: s.close}, nil
}

// decrypted reads the content of an encrypted file.
type decrypted struct {
	plain io.Reader
	in    *cursor
}

func (d decrypted) Read(b []byte) (int, error) {
	n, err := d.plain.Read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		err = d.in.explain(err)
	}
	return n, err
}

func (d decrypted) Close() error {
	d.in.close()
	return nil
}

// cursor reads a file at any offset, as age requires. Consecutive reads share one request.
type cursor struct {
	ctx    context.Context // io.ReaderAt has no parameter for it
	stored *stored
	body   io.ReadCloser // nil, or the content from offset on
	offset int64
	failed error // of the last read
}

func (c *cursor) ReadAt(b []byte, offset int64) (n int, err error) {
	for range readAttempts {
		if c.body == nil || c.offset != offset {
			c.close()
			if c.body, err = c.stored.from(c.ctx, offset); err != nil {
				break
			}
		}
		if n, err = io.ReadFull(c.body, b); err == nil {
			c.offset = offset + int64(n)
			break
		}
		c.close()
	}
	c.failed = err
	return n, err
}

func (c *cursor) close() {
	if c.body != nil {
		_ = c.body.Close() // it was only read
		c.body = nil
	}
}

// explain tells a failure to read from content that does not decrypt. age returns one kind of error for both.
func (c *cursor) explain(err error) error {
	if c.failed != nil {
		return fmt.Errorf("read the backup: %v", c.failed) //nolint:errorlint // an early end must not pass for the file's end
	}
	return damaged("%v", err)
}
