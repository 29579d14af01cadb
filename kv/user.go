package kv

import (
	"fmt"
	"slices"
	"strings"
)

// Role is what a user may do with a bucket. Each role includes the previous ones.
type Role uint8

// The roles. The numbers are part of the format.
const (
	RoleRead  Role = 1 // reads pairs and lists keys
	RoleWrite Role = 2 // changes pairs
	RoleAdmin Role = 3 // creates and deletes the bucket; for AllBuckets, also manages nodes and users
)

var roleNames = []string{RoleRead: "read", RoleWrite: "write", RoleAdmin: "admin"}

func (r Role) String() string { return nameOf(roleNames, uint8(r), "role") }

func (r Role) known() bool { return r >= RoleRead && r <= RoleAdmin }

// ParseRole returns the role with the given name: "read", "write" or "admin".
func ParseRole(name string) (Role, error) {
	if i := slices.Index(roleNames, name); i >= int(RoleRead) {
		return Role(i), nil
	}
	return 0, fmt.Errorf("%w: role %q, want read, write or admin", ErrInvalid, name)
}

// MarshalText implements encoding.TextMarshaler.
func (r Role) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler; see ParseRole.
func (r *Role) UnmarshalText(name []byte) (err error) {
	*r, err = ParseRole(string(name))
	return err
}

// AllBuckets, as the Bucket of a Grant, stands for every bucket.
const AllBuckets = "*"

// Grant gives a user a role for one or more buckets.
type Grant struct {
	Role Role `json:"role"`
	// Bucket is the name of a bucket, a prefix followed by "*", or AllBuckets. The buckets need not
	// exist.
	Bucket string `json:"bucket"`
}

// Covers reports whether the grant applies to a bucket.
func (g *Grant) Covers(bucket string) bool {
	if prefix, ok := strings.CutSuffix(g.Bucket, AllBuckets); ok {
		return strings.HasPrefix(bucket, prefix)
	}
	return g.Bucket == bucket
}

// Grants are all permissions of a user.
type Grants []Grant

// Allow reports whether the grants include a role for a bucket. For AllBuckets, which also includes
// buckets created later, only a grant for AllBuckets counts.
func (g Grants) Allow(role Role, bucket string) bool {
	for i := range g {
		if g[i].Role >= role && g[i].Covers(bucket) {
			return true
		}
	}
	return false
}

// User is a user of the cluster. Clients with a certificate are the user that it names.
type User struct {
	Name   string `json:"name"`
	Secret bool   `json:"secret"` // the user can also authenticate with a secret
	Grants Grants `json:"grants"`
}

// MaxGrants is the maximum number of grants of a user.
const MaxGrants = 64

// CheckUserName returns an error unless name is valid for a user. The rules are those of
// CheckBucketName.
func CheckUserName(name string) error { return checkName("user", name) }

// Check returns an error if there are too many grants or one of them is invalid.
func (g Grants) Check() error {
	if len(g) > MaxGrants {
		return fmt.Errorf("%w: %d grants of a user, at most %d are allowed", ErrTooLarge, len(g), MaxGrants)
	}
	for i := range g {
		if !g[i].Role.known() {
			return fmt.Errorf("%w: %s, want read, write or admin", ErrInvalid, g[i].Role)
		}
		if err := CheckBucketName(g[i].Bucket); err != nil {
			return fmt.Errorf("a user's role: %w", err)
		}
		if at := strings.Index(g[i].Bucket, AllBuckets); at >= 0 && at < len(g[i].Bucket)-1 {
			return fmt.Errorf("%w: a role for %q: '*' stands for the rest of a name, and is allowed only at its end", ErrInvalid, g[i].Bucket)
		}
	}
	return nil
}
