package loadname

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/manykv/manykv/internal/terminal"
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

// New returns a unique name for a load that begins now.
func New(target string, now time.Time) string {
	return fmt.Sprintf("%s%s-%08x", Prefix(target), now.UTC().Format(timeLayout), rand.Uint32())
}

// Unfinished is a load that is still running, or was abandoned.
type Unfinished struct {
	Bucket string    `json:"bucket"`
	Began  time.Time `json:"began"`  // by the clock of the machine that began it
	Remove string    `json:"remove"` // the command that removes it
}

// Parse returns the load that has a name, or nil for other buckets.
func Parse(name string) *Unfinished {
	match := loadName.FindStringSubmatch(name)
	if match == nil {
		return nil
	}
	began, err := time.Parse(timeLayout, match[1])
	if err != nil {
		return nil
	}
	return &Unfinished{Bucket: name, Began: began, Remove: DeleteCommand(name)}
}

// Target returns the name for which the load is meant, or "" if that may have been shortened.
func (u *Unfinished) Target() string {
	target := u.Bucket[:strings.LastIndex(u.Bucket, marker)]
	if len(target) > maxTargetBytes-utf8.UTFMax {
		return ""
	}
	return target
}

// Prefix returns what the names of all loads for the same target begin with.
func (u *Unfinished) Prefix() string {
	return u.Bucket[:strings.LastIndex(u.Bucket, marker)+len(marker)]
}

// Restores reports whether a restore has begun the load for a target.
func (u *Unfinished) Restores(target string) bool {
	return u.Prefix() == Prefix(target) && MarkRestore(u.Bucket) == u.Bucket
}

// MarkRestore returns a load's name with an "r" as the first character of its random part.
func MarkRestore(name string) string {
	random := strings.LastIndexByte(name, '-') + 1
	return name[:random] + "r" + name[random+1:]
}

// Find returns the loads among the names of buckets.
func Find(names []string) (loads []Unfinished) {
	for _, name := range names {
		if load := Parse(name); load != nil {
			loads = append(loads, *load)
		}
	}
	return loads
}

// PrintUnfinished prints the commands that remove loads, of which there must be at least one.
func PrintUnfinished(w *terminal.Output, loads []Unfinished) {
	w.Printf("%s unfinished, and may still be running. To remove one that was abandoned:\n",
		terminal.Count(len(loads), "load is", "loads are"))
	for _, load := range loads {
		PrintCommand(w, load.Remove)
	}
}
