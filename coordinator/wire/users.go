package wire

import (
	"encoding/binary"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// UserOp is the operation of a user request.
type UserOp uint8

// The user operations. The numbers are part of the protocol.
const (
	UserAdd    UserOp = 1
	UserSet    UserOp = 2 // replace what the request contains
	UserRemove UserOp = 3
	UserList   UserOp = 4
)

// SecretChange is how a request changes a user's secret. The numbers are part of the protocol.
type SecretChange uint8

// The changes of a secret.
const (
	SecretStays  SecretChange = 0 // a new user gets none
	SecretMade   SecretChange = 1 // the node generates a new one and returns it
	SecretErased SecretChange = 2
)

// A UserRequest goes to the leader of the meta group:
//
//	version u8 · op u8 · name string · secret u8 · regrants u8 · grants
type UserRequest struct {
	Op       UserOp
	Name     string // empty for list
	Secret   SecretChange
	Regrants bool      // set: replace the user's grants
	Grants   kv.Grants // add and set: the user's grants
}

// DecodeUserRequest reads a user request.
func DecodeUserRequest(b []byte) (UserRequest, error) {
	d := NewDecoder(b)
	r := UserRequest{Op: UserOp(d.U8()), Name: d.String(), Secret: SecretChange(d.U8()), Regrants: d.Bool(), Grants: d.Grants()}
	if r.Op < UserAdd || r.Op > UserList {
		d.Fail("user operation %d", r.Op)
	}
	if r.Secret > SecretErased {
		d.Fail("change %d of a secret", r.Secret)
	}
	return r, finishWithExtensions(d)
}

// Append appends the request's encoding.
func (r UserRequest) Append(dst []byte) []byte {
	dst = codec.AppendString(append(dst, Version, byte(r.Op)), r.Name)
	return codec.AppendGrants(codec.AppendBool(append(dst, byte(r.Secret)), r.Regrants), r.Grants)
}

// A UserAnswer is
//
//	version u8 · status u8 · leader string · code u8 · detail string · secret string ·
//	count varint · count × (name string · secret u8 · grants)
type UserAnswer struct {
	Verdict
	Secret string    // if the request made one; it cannot be read again later
	Users  []kv.User // list: the users, sorted by name
}

// DecodeUserAnswer reads a user answer.
func DecodeUserAnswer(b []byte) (UserAnswer, error) {
	d := NewDecoder(b)
	a := UserAnswer{Verdict: decodeMetaVerdict(d), Secret: d.String()}
	if n := d.Count(3); n > 0 {
		a.Users = make([]kv.User, n)
	}
	for i := range a.Users {
		a.Users[i] = kv.User{Name: d.String(), Secret: d.Bool(), Grants: d.Grants()}
	}
	return a, finishWithExtensions(d)
}

// Append appends the answer's encoding.
func (a UserAnswer) Append(dst []byte) []byte {
	dst = codec.AppendString(a.appendVerdict(append(dst, Version)), a.Secret)
	dst = binary.AppendUvarint(dst, uint64(len(a.Users)))
	for i := range a.Users {
		dst = codec.AppendBool(codec.AppendString(dst, a.Users[i].Name), a.Users[i].Secret)
		dst = codec.AppendGrants(dst, a.Users[i].Grants)
	}
	return dst
}
