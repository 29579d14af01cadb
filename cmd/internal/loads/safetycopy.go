package loads

import (
	"context"
	"errors"
	"fmt"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/loadname"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
)

// A well-formed file can still be the wrong one, such as a downloaded error message. Unless the user has chosen another
// protection, an import that shrinks a bucket to less than half keeps the old contents as the bucket's safety copy.
//
// Imports may finish at the same time. So the switch and the deletion of a copy apply only to the contents that were
// counted. A new copy always comes with a switch, so the condition on the bucket also protects the copy.

// recoveredPercent is the share of a safety copy's pairs from which newer contents make it obsolete. Half would
// not do, because a second truncated file easily has that many.
const recoveredPercent = 90

// WarnOfCopy prints a warning if a bucket has a safety copy.
func WarnOfCopy(ctx context.Context, c *client.Client, target string, w *terminal.Output) {
	if _, err := c.Bucket(ctx, loadname.CopyName(target)); err == nil {
		w.Printf("warning: ")
		loadname.CopyOf(target).Print(w)
	}
}

// copyAction is what an import does with the safety copy.
type copyAction int

const (
	noCopy     copyAction = iota
	makeCopy              // the old contents become the copy, in place of any earlier one
	leaveCopy             // the earlier copy is still the best contents
	deleteCopy            // the new contents make the earlier copy obsolete
)

// chooseAction decides from the numbers of pairs. earlier is nil if there is no copy yet.
func chooseAction(before, after int64, earlier *Count) copyAction {
	// Contents with half of the copy's pairs could have replaced it without a warning, so they count as good.
	goodBefore := earlier == nil || 2*before >= earlier.Pairs
	switch {
	case 2*after < before && goodBefore:
		return makeCopy
	case earlier == nil:
		return noCopy
	case 100*after >= recoveredPercent*earlier.Pairs:
		return deleteCopy
	}
	return leaveCopy
}

// planCopy decides what a replacement does with the safety copy, and records that in its summary.
func planCopy(ctx context.Context, c *client.Client, sum *Summary, with string) error {
	var earlier *Count
	earlierCopy, err := pin(ctx, c, loadname.CopyName(sum.Bucket))
	if earlierCopy != nil {
		earlier, err = countExactly(ctx, c, earlierCopy.Name())
	}
	if err != nil && !errors.Is(err, kv.ErrNoSuchStore) && !errors.Is(err, kv.ErrAccessDenied) {
		return err
	}
	// Estimates are within a fifth, so they are good enough if the new contents seem to have three quarters.
	if earlier != nil || 4*sum.After.Pairs < 3*sum.Before.Pairs {
		if err := sum.refine(ctx, c, with); err != nil {
			return err
		}
	}
	sum.action, sum.earlier = chooseAction(sum.Before.Pairs, sum.After.Pairs, earlier), earlier
	sum.earlierCopy = earlierCopy
	if sum.action != noCopy {
		sum.SafetyCopy = loadname.CopyOf(sum.Bucket)
	}
	if sum.action == makeCopy {
		sum.KeptAs, sum.Undo = sum.SafetyCopy.Bucket, sum.SafetyCopy.Undo
	}
	return nil
}

// replaceWithCopy makes the switch, and the safety copy if planCopy has decided so. It returns kv.ErrConflict if the plan is outdated.
func replaceWithCopy(ctx context.Context, c *client.Client, sum *Summary, with string, o kv.ReplaceOptions) error {
	if !sum.conditional {
		return c.ReplaceBucket(ctx, sum.Bucket, with, o)
	}
	if sum.action == makeCopy {
		o.KeepAs = sum.SafetyCopy.Bucket
	}
	err := c.ReplaceIfUnchanged(ctx, sum.Bucket, sum.old, with, o)
	if sum.action != makeCopy || sum.earlier == nil || !errors.Is(err, kv.ErrExists) || errors.Is(err, kv.ErrUnknown) {
		return err
	}
	// A restore has made the obsolete copy an ordinary bucket, which no switch deletes.
	if err := c.DeleteIfUnchanged(ctx, sum.earlierCopy); err != nil {
		return fmt.Errorf("delete the earlier safety copy: %w", err)
	}
	return c.ReplaceIfUnchanged(ctx, sum.Bucket, sum.old, with, o)
}

// deleteObsoleteCopy deletes the safety copy after the switch, if planCopy has decided so. The import has succeeded
// either way. If a copy remains, the summary has the command that deletes it.
func deleteObsoleteCopy(ctx context.Context, c *client.Client, sum *Summary) {
	if sum.action == deleteCopy && c.DeleteIfUnchanged(ctx, sum.earlierCopy) == nil {
		sum.SafetyCopy = nil
	}
}

// PrintWarning prints what an import has done with the safety copy, if anything.
func (s *Summary) PrintWarning(w *terminal.Output) {
	switch {
	case s.action == noCopy:
		return
	case s.SafetyCopy == nil:
		w.Printf("deleted the safety copy %q, because bucket %q has regained its size\n", loadname.CopyName(s.Bucket), s.Bucket)
		return
	case s.action == makeCopy:
		w.Printf("warning: bucket %q has shrunk from %s to %d, so the old contents were kept. To refuse such imports, use --min-pairs\n",
			s.Bucket, s.Before, s.After.Pairs)
	default:
		w.Printf("warning: bucket %q has %s, and its earlier safety copy with %s remains\n", s.Bucket, s.After, s.earlier)
	}
	s.SafetyCopy.Print(w)
}
