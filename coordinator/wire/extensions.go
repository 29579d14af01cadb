package wire

import "github.com/manykv/manykv/internal/codec"

// An administrative request or answer may end with a block of extensions, so that a new field needs no new method:
//
//	one or more × (tag varint · value bytes)
//
// A reader skips an unknown extension with an odd tag. An even tag means that the message would be misunderstood
// without the extension, so a reader that does not know it refuses the message. If a message ends with an optional
// field, the block needs that field to be present, as zeros.

// finishWithExtensions is Decoder.Finish for a message of which this release knows no extension.
func finishWithExtensions(d *codec.Decoder) error { return finishWithExtension(d, 0, nil) }

// finishWithExtension is Decoder.Finish for a message with one known extension, whose value it passes to read.
func finishWithExtension(d *codec.Decoder, known uint64, read func(value *codec.Decoder)) error {
	for d.Left() > 0 {
		tag, value := d.Uvarint(), codec.NewDecoder(d.Bytes())
		switch {
		case tag == known && read != nil:
			read(value)
			if err := value.Finish(); err != nil {
				d.Fail("extension %d: %v", tag, err)
			}
		case tag%2 == 0:
			d.Fail("the required extension %d of a later release", tag)
		}
	}
	return d.Err()
}
