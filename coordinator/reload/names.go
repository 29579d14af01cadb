package reload

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"
)

const (
	marker     = ".load-"
	timeLayout = "20060102T150405Z"
	// maxTargetBytes is how much of the target's name fits into the 255 bytes of a load's.
	maxTargetBytes = 255 - len(marker+timeLayout+"-01234567")
)

var loadName = regexp.MustCompile(`.\.load-(\d{8}T\d{6}Z)-[0-9a-fr][0-9a-f]{7}$`)

// Prefix returns what the names of all loads for a target begin with.
func Prefix(target string) string {
	return strings.ToValidUTF8(target[:min(len(target), maxTargetBytes)], "") + marker
}

// NewName returns a unique name for a load that begins now.
func NewName(target string, now time.Time) string {
	return fmt.Sprintf("%s%s-%08x", Prefix(target), now.UTC().Format(timeLayout), rand.Uint32())
}

// Name is the parsed name of a load, such as "prices.load-20270102T030405Z-9f3c01ab".
type Name struct {
	Bucket string    `json:"bucket"`
	Began  time.Time `json:"began"` // by the clock of the machine that began it
}

// ParseName returns nil for buckets that are not loads.
func ParseName(name string) *Name {
	match := loadName.FindStringSubmatch(name)
	if match == nil {
		return nil
	}
	began, err := time.Parse(timeLayout, match[1])
	if err != nil {
		return nil
	}
	return &Name{Bucket: name, Began: began}
}

// Target returns the name for which the load is meant, or "" if that may have been shortened.
func (n *Name) Target() string {
	target := n.Bucket[:strings.LastIndex(n.Bucket, marker)]
	if len(target) > maxTargetBytes-utf8.UTFMax {
		return ""
	}
	return target
}

// Prefix returns what the names of all loads for the same target begin with.
func (n *Name) Prefix() string {
	return n.Bucket[:strings.LastIndex(n.Bucket, marker)+len(marker)]
}

// Restores reports whether a restore has begun the load for a target.
func (n *Name) Restores(target string) bool {
	return n.Prefix() == Prefix(target) && MarkRestore(n.Bucket) == n.Bucket
}

// MarkRestore returns a load's name with an "r" as the first character of its random part.
func MarkRestore(name string) string {
	random := strings.LastIndexByte(name, '-') + 1
	return name[:random] + "r" + name[random+1:]
}
