package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// A directory can have the backups of several clusters, most often of a lost cluster and of its
// replacement. Their names and certificates may be the same, so only the cluster ID in the manifest
// tells them apart.

// listed is a backup in a directory.
type listed struct {
	name    string
	cluster string // "" if it is unknown
	err     error  // why the manifest cannot be read; the fields below are then empty
	began   time.Time
	buckets int
	pairs   int64 // in all buckets
	wanted  int64 // pairs in the bucket that was asked for, or in all
}

// parallelManifests is how many manifests are read at once: each takes several round trips to S3.
const parallelManifests = 8

// list reads the manifests of a directory's backups, and returns the newest backup first. bucket
// selects the pairs that count as wanted; "" selects all.
func (p *Place) list(ctx context.Context, bucket string) ([]listed, error) {
	names, err := p.backups(ctx)
	if err != nil {
		return nil, err
	}
	slices.Reverse(names)
	all := make([]listed, len(names))
	wait.EachLimited(len(names), parallelManifests, func(i int) { all[i] = p.describe(ctx, names[i], bucket) })
	return all, context.Cause(ctx)
}

func (p *Place) describe(ctx context.Context, name, bucket string) listed {
	r, err := p.open(ctx, name)
	if err != nil {
		l := listed{name: name, err: err}
		if errors.Is(err, ErrEncrypted) {
			if public, err := p.peek(ctx, name); err == nil {
				l.cluster = public.Cluster
			}
		}
		return l
	}
	defer r.Close()
	l := listed{name: name, cluster: r.Manifest.Cluster, began: r.Manifest.Began, buckets: len(r.Manifest.Buckets)}
	for _, b := range r.Manifest.Buckets {
		l.pairs += b.Pairs
		if bucket == "" || b.Name == bucket {
			l.wanted += b.Pairs
		}
	}
	return l
}

// Contents is what can be restored from a directory.
type Contents struct {
	Cluster string   `json:"cluster,omitempty"` // of the archive; "" if there is none
	Periods []Period `json:"periods"`
	Backups []File   `json:"backups"` // from old to new
}

// File is a backup that was made without following.
type File struct {
	Path    string    `json:"path"`
	Began   time.Time `json:"began"`
	Cluster string    `json:"cluster,omitempty"`
	Problem string    `json:"problem,omitempty"` // why it cannot be read
}

// Contents lists a directory. If files of its archive are missing, it returns ErrDamaged beside the contents.
func (p *Place) Contents(ctx context.Context) (*Contents, error) {
	all, err := p.list(ctx, "")
	if err != nil {
		return nil, err
	}
	c := &Contents{Periods: []Period{}, Backups: []File{}}
	for _, l := range slices.Backward(all) {
		file := File{Path: p.path(l.name), Began: l.began, Cluster: l.cluster}
		if l.err != nil {
			file.Began, _ = time.Parse(nameLayout, l.name) // the zero time will do for an impossible date
		}
		if l.err != nil && !errors.Is(l.err, ErrEncrypted) {
			file.Problem = l.err.Error()
		}
		c.Backups = append(c.Backups, file)
	}
	a, err := p.Archive(ctx)
	if errors.Is(err, ErrNone) {
		return c, nil
	}
	if err != nil {
		return nil, err
	}
	var periods []Period
	c.Cluster, periods, err = a.Periods(ctx)
	c.Periods = append(c.Periods, periods...)
	return c, err
}

// Prune removes all but the newest keep backups of a cluster from a directory, and returns their
// paths. It neither counts nor removes backups of other clusters, or those whose cluster it cannot
// read. The same goes for those dated after the one that was just made: a clock that was once ahead
// must not make them displace newer ones. A backup that is being restored stays until the next call.
func (c Config) Prune(ctx context.Context, p *Place, cluster string, keep int, made string) (removed []string, err error) {
	c = c.withDefaults()
	all, err := p.list(ctx, "")
	if err != nil {
		return nil, err
	}
	var own []string
	others := 0
	for _, l := range all {
		switch {
		case l.err != nil && l.cluster == "":
			c.Note(fmt.Sprintf("not deleting %s, because its cluster is unknown: %v", p.path(l.name), l.err))
		case l.cluster == cluster && made != "" && p.path(l.name) > made:
			c.Note(fmt.Sprintf("warning: %s is dated after this backup, so a restore would prefer it; "+
				"check this machine's clock, and delete that file if its date is wrong", p.path(l.name)))
		case l.cluster == cluster:
			own = append(own, l.name)
		default:
			others++
		}
	}
	if others > 0 {
		c.Note(fmt.Sprintf("not deleting the backups of other clusters (%d in %s): delete them when you no longer need them", others, p.text))
	}
	for _, name := range slices.Backward(own[min(keep, len(own)):]) {
		held, err := p.isHeld(ctx, name)
		if err != nil {
			return removed, err
		}
		if held {
			c.Note(fmt.Sprintf("keeping %s for a running restore", p.path(name)))
			continue
		}
		if err := p.storage.remove(ctx, name); err != nil {
			return removed, err
		}
		removed = append(removed, p.path(name))
	}
	return removed, nil
}

// ErrAmbiguous means that the newest backup in a directory may be the wrong one to restore. The
// user has to name a file.
var ErrAmbiguous = errors.New("nothing was restored")

// Select returns the backup to restore into the cluster with the given ID: p itself if it is a
// file, otherwise the newest in the directory. It skips backups that this cluster made while it was
// empty, if the one before them is from another cluster. It returns ErrAmbiguous rather than a
// backup that may lack the data that the user wants back.
func (c Config) Select(ctx context.Context, p *Place, cluster uint64, o RestoreOptions) (*Place, error) {
	if !p.IsDir() {
		return p, nil
	}
	c = c.withDefaults()
	all, err := p.list(ctx, o.Bucket)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%w in %s", ErrNone, p.text)
	}
	target := formatCluster(cluster)
	skipped := slices.IndexFunc(all, func(l listed) bool { return l.cluster != target || l.pairs > 0 })
	if skipped > 0 && all[skipped].cluster != target {
		c.Note(fmt.Sprintf("skipping this cluster's own empty backups (%d, the newest is %s)", skipped, p.path(all[0].name)))
		all = all[skipped:]
	}
	newest := all[0]
	if newest.err != nil {
		return nil, newest.err
	}
	rivals := rivalsOf(newest, all[1:])
	own := newest.cluster == target
	// Without Existing, a restore of empty buckets either creates missing ones or fails. With it, the
	// restore would succeed in a new cluster that has never had the data.
	empty := newest.pairs == 0 && (newest.buckets == 0 || o.overwrites())
	switch {
	case len(rivals) == 0 && own && empty:
		return nil, fmt.Errorf("%w: %s is this cluster's own empty backup, and no other backup in %s has data to restore; name the file to restore it anyway", ErrAmbiguous, p.path(newest.name), p.text)
	case len(rivals) == 0:
	case newest.wanted == 0:
		return nil, fmt.Errorf("%w: the newest backup has no pairs to restore, but an older one may:%s", ErrAmbiguous, p.table(target, newest, rivals))
	case own && o.Bucket != "" && !o.overwrites(): // routine in a cluster that once replaced another, and it overwrites nothing
		c.Note("restoring from this cluster's newest backup; other clusters have the bucket too:" + p.table(target, newest, rivals))
	default:
		return nil, fmt.Errorf("%w: %s has backups of several clusters, and these are the newest of each:%s", ErrAmbiguous, p.text, p.table(target, newest, rivals))
	}
	return p.File(p.path(newest.name)), nil
}

// SelectLatest returns what has the latest moment in a place: its archive, or else the backup that Select returns.
func (c Config) SelectLatest(ctx context.Context, p *Place, cluster uint64, o RestoreOptions) (*Archive, *Place, error) {
	a, err := p.Archive(ctx)
	if errors.Is(err, ErrNone) {
		file, err := c.Select(ctx, p, cluster, o)
		return nil, file, err
	}
	if err != nil {
		return nil, nil, err
	}
	inv, err := a.inventory(ctx)
	if err != nil {
		return nil, nil, err
	}
	all, err := p.list(ctx, o.Bucket)
	if err != nil {
		return nil, nil, err
	}
	// A new cluster may have backed itself up before the restore.
	all = slices.DeleteFunc(all, func(l listed) bool { return l.err == nil && l.cluster == formatCluster(cluster) && l.pairs == 0 })
	// Lost files must not silently select an older single backup, so they fail the restore from the
	// archive.
	newest, latest := inv.newest, latestOf(inv.promised())
	other := slices.IndexFunc(all, func(l listed) bool { return l.cluster != newest.Cluster && (l.wanted > 0 || l.err != nil) })
	routine := o.Bucket != "" && !o.overwrites() // in a cluster that once replaced another, and it overwrites nothing
	switch {
	case other >= 0 && newest.Cluster == formatCluster(cluster) && !routine:
		return nil, nil, fmt.Errorf("%w: the continuous backup is this cluster's own, but %s may have the data of another", ErrAmbiguous, p.path(all[other].name))
	case len(all) == 0 || inv.endIsLost() || all[0].name <= latest.Time().Format(nameLayout):
		return a, nil, nil
	case all[0].cluster != newest.Cluster && latest > 0:
		return nil, nil, fmt.Errorf("%w: %s is newer than the archive, which ends at %s, but may be of another cluster", ErrAmbiguous, p.path(all[0].name), latest)
	}
	file, err := c.Select(ctx, p, cluster, o)
	return nil, file, err
}

// rivalsOf returns the older backups that the user may want instead of the newest: of each other
// cluster, the newest that has wanted pairs. If the newest backup has none, its own cluster counts
// too, and so does an unreadable backup.
func rivalsOf(newest listed, older []listed) (rivals []listed) {
	seen := map[string]bool{newest.cluster: newest.wanted > 0}
	for _, l := range older {
		if !seen[l.cluster] && (l.wanted > 0 || l.err != nil && newest.wanted == 0) {
			seen[l.cluster] = true
			rivals = append(rivals, l)
		}
	}
	return rivals
}

// table describes backups, each on a new line.
func (p *Place) table(target string, newest listed, rivals []listed) string {
	var text strings.Builder
	for _, l := range append([]listed{newest}, rivals...) {
		fmt.Fprintf(&text, "\n  %s  ", p.path(l.name))
		switch {
		case l.err != nil:
			fmt.Fprintf(&text, "unreadable: %v", l.err)
		case l.cluster == target:
			fmt.Fprintf(&text, "this cluster, pairs: %d", l.wanted)
		default:
			fmt.Fprintf(&text, "cluster %s, pairs: %d", l.cluster, l.wanted)
		}
	}
	return text.String()
}
