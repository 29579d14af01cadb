package codec

import (
	"encoding/binary"

	"github.com/manykv/manykv/kv"
)

// AppendGrants appends grants:
//
//	count varint · count × (role u8 · bucket string)
func AppendGrants(dst []byte, grants kv.Grants) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(grants)))
	for i := range grants {
		dst = AppendString(append(dst, byte(grants[i].Role)), grants[i].Bucket)
	}
	return dst
}

// Grants reads what AppendGrants wrote, without validating it. It returns nil if there are no
// grants.
func (d *Decoder) Grants() kv.Grants {
	n := d.Count(2)
	if n > kv.MaxGrants {
		d.Fail("%d grants of a user, at most %d are allowed", n, kv.MaxGrants)
	}
	if d.err != nil || n == 0 {
		return nil
	}
	grants := make(kv.Grants, n)
	for i := range grants {
		grants[i] = kv.Grant{Role: kv.Role(d.U8()), Bucket: d.String()}
	}
	return grants
}
