package loadname

import (
	"fmt"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/manykv/manykv/internal/terminal"
)

// A safety copy has a fixed name, so a bucket has at most one. Grants for loads cover that name, but Parse does not match it.
// So every version of restore treats the copy as data, and none deletes it.

const copySuffix = "safety-copy"

// SafetyCopy is a bucket with contents that a much smaller import has replaced.
type SafetyCopy struct {
	Bucket string `json:"bucket"`
	Undo   string `json:"undo,omitempty"` // the command that brings the contents back; "" if their name is unknown
	Remove string `json:"remove"`         // the command that deletes them
}

// CopyName returns the name of a target's safety copy.
func CopyName(target string) string {
	if len(target) > maxTargetBytes { // other targets may have the same prefix
		return fmt.Sprintf("%s%08x-%s", Prefix(target), uint32(xxhash.Sum64String(target)), copySuffix)
	}
	return Prefix(target) + copySuffix
}

// CopyOf describes a target's safety copy, whether or not it exists.
func CopyOf(target string) *SafetyCopy {
	name := CopyName(target)
	return &SafetyCopy{Bucket: name, Undo: ReplaceCommand(target, name), Remove: DeleteCommand(name)}
}

// FindCopies returns the safety copies among the names of buckets.
func FindCopies(names []string) (copies []SafetyCopy) {
	shortened := make(map[string]string) // targets by the names of their copies
	for _, name := range names {
		if len(name) > maxTargetBytes {
			shortened[CopyName(name)] = name
		}
	}
	for _, name := range names {
		target, isCopy := strings.CutSuffix(name, marker+copySuffix)
		switch {
		case isCopy && target != "" && CopyName(target) == name:
			copies = append(copies, *CopyOf(target))
		case shortened[name] != "":
			copies = append(copies, *CopyOf(shortened[name]))
		case shortenedCopyName.MatchString(name):
			copies = append(copies, SafetyCopy{Bucket: name, Remove: DeleteCommand(name)})
		}
	}
	return copies
}

// Print prints what the copy is, and the commands for it.
func (s *SafetyCopy) Print(w *terminal.Output) {
	w.Printf("bucket %q has the contents from before a much smaller import.\n", s.Bucket)
	if s.Undo != "" {
		w.Printf("To bring them back, and delete the current ones:\n")
		PrintCommand(w, s.Undo)
	}
	w.Printf("To delete the copy:\n")
	PrintCommand(w, s.Remove)
}
