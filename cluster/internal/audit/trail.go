package audit

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/manykv/manykv/kv"
)

const (
	// Remembered is how many lines Latest returns: few enough for one page.
	Remembered = 100
	// maxFieldBytes is enough for a bucket's name, and for most prefixes and lists of roles.
	maxFieldBytes = 512

	// Clients that are refused often keep trying.
	failuresPerSecond = 1
	failuresAtOnce    = 10
	// A restore may create all buckets of a large cluster at once, but a loop must not fill the log.
	successesPerSecond = 10
	successesAtOnce    = 10_000
	// summaryEvery is how often the numbers of suppressed lines are logged.
	summaryEvery = 10 * time.Second
	// retryEvery is how often a retried action is logged while it fails in the same way.
	retryEvery = time.Minute
)

// Trail is the audit trail of one node. It is safe for concurrent use.
type Trail struct {
	node func() string // its name, which is known only after the trail was created
	log  *slog.Logger

	mu     sync.Mutex
	recent []kv.Action     // fewer than twice Remembered
	limits map[kind]*limit // of recent users, who all have a certificate or a secret
	lost   map[string]bool // nodes that have left gossip

	retried map[kv.Action]time.Time // when recent failures were logged, by retryKey
}

// kind is a class of lines that compete for a rate limit, or for memory.
type kind struct {
	user   string
	action string // empty for all that did not succeed
}

type limit struct {
	*rate.Limiter
	suppressed int
}

// New returns the trail of a node, which writes to log.
func New(node func() string, log *slog.Logger) *Trail {
	return &Trail{node: node, log: log, limits: make(map[kind]*limit), lost: make(map[string]bool), retried: make(map[kv.Action]time.Time)}
}

// Outcome returns the outcome of an action that has returned err.
func Outcome(err error) string {
	switch code := kv.CodeOf(err); code {
	case kv.CodeOK:
		return kv.ActionOK
	case kv.CodeAccessDenied:
		return kv.ActionDenied
	case kv.CodeUnknown:
		return kv.ActionUnknown
	default:
		return kv.ActionFailed + ": " + code.Err("").Error()
	}
}

// succeeded reports whether an action may have changed something, or is an event.
func succeeded(a *kv.Action) bool {
	return a.Outcome != kv.ActionDenied && !strings.HasPrefix(a.Outcome, kv.ActionFailed)
}

// Log logs and remembers a client's action, unless its user is over the rate limit, or it only repeats a failure.
func (t *Trail) Log(a kv.Action) {
	if !t.allow(&a) {
		return
	}
	a = t.Remember(a)
	level := slog.LevelInfo
	if a.Outcome == kv.ActionDenied {
		level = slog.LevelWarn
	}
	ctx := context.Background()
	if !t.log.Enabled(ctx, level) {
		return
	}
	// The line has the time at which the action began, because a restore needs a moment before it.
	r := slog.NewRecord(a.Time, level, "audit", 0)
	r.Add("action", a.Name, "object", a.Object, "outcome", a.Outcome, "user", a.User, "address", a.Address, "interface", a.Interface)
	if a.Detail != "" {
		r.Add("detail", a.Detail)
	}
	_ = t.log.Handler().Handle(ctx, r) // there is nowhere to report it
}

func (t *Trail) allow(a *kv.Action) bool {
	k, perSecond, atOnce := kind{user: a.User}, rate.Limit(failuresPerSecond), failuresAtOnce
	if succeeded(a) {
		k.action, perSecond, atOnce = a.Name, successesPerSecond, successesAtOnce
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	key, retried := retryKey(a)
	if logged, ok := t.retried[key]; ok && time.Since(logged) < retryEvery {
		return false
	}
	l := t.limits[k]
	if l == nil {
		l = &limit{Limiter: rate.NewLimiter(perSecond, atOnce)}
		t.limits[k] = l
	}
	if !l.Allow() {
		l.suppressed++
		return false
	}
	if retried {
		t.retried[key] = time.Now()
	}
	return true
}

// retryKey identifies a failure to add or replace a node, by its connection and its request. Commands and joining nodes
// retry these about every second, until the node answers or is accepted. For other actions, retried is false.
func retryKey(a *kv.Action) (key kv.Action, retried bool) {
	if a.Name != nodeAdd && a.Name != nodeReplace || !strings.HasPrefix(a.Outcome, kv.ActionFailed) {
		return kv.Action{}, false
	}
	return kv.Action{User: a.User, Address: a.Address, Name: a.Name, Object: clip(a.Object), Detail: clip(a.Detail), Outcome: a.Outcome}, true
}

// Remember keeps an action or event without logging it. It returns it with its time and node, and with bounded fields.
func (t *Trail) Remember(a kv.Action) kv.Action {
	a.Time, a.Node = cmp.Or(a.Time, time.Now()), t.node()
	for _, field := range []*string{&a.User, &a.Address, &a.Object, &a.Detail} {
		*field = clip(*field)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.recent = append(t.recent, a)
	if len(t.recent) == 2*Remembered {
		t.recent = Latest(t.recent)
	}
	return a
}

// clip returns a copy of the start of a text, so that a line does not keep a whole request in memory.
func clip(text string) string {
	if len(text) <= maxFieldBytes {
		return strings.Clone(text)
	}
	return strings.ToValidUTF8(text[:maxFieldBytes], "") + "…"
}

// Recent returns the latest lines of this node, the newest first.
func (t *Trail) Recent() []kv.Action {
	t.mu.Lock()
	defer t.mu.Unlock()
	return Latest(t.recent)
}

// Run logs how many lines were suppressed, until ctx ends.
func (t *Trail) Run(ctx context.Context) {
	tick := time.NewTicker(summaryEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
		for k, lines := range t.takeSuppressed() {
			t.log.Warn("audit lines suppressed", "user", clip(k.user), "action", cmp.Or(k.action, "denied or failed"), "lines", lines)
		}
	}
}

// takeSuppressed returns and resets the numbers of suppressed lines, and forgets old failures and the limits of idle users.
func (t *Trail) takeSuppressed() map[kind]int {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.retried, func(_ kv.Action, logged time.Time) bool { return time.Since(logged) >= retryEvery })
	counts := make(map[kind]int)
	for k, l := range t.limits {
		if l.suppressed > 0 {
			counts[k], l.suppressed = l.suppressed, 0
		}
		if l.Tokens() >= float64(l.Burst()) {
			delete(t.limits, k)
		}
	}
	return counts
}

// sameEvent is the time within which several nodes notice an event.
const sameEvent = 10 * time.Second

// Latest returns up to Remembered lines, the newest first, and each event only once. If it simply kept the newest, one
// busy user could hide what others did. So each kind of line gets an equal share, and all failures are one kind.
func Latest(all []kv.Action) []kv.Action {
	newestFirst := func(a, b kv.Action) int { return b.Time.Compare(a.Time) }
	var ranks [][]kv.Action // ranks[i] has the lines that i newer ones of their kind precede
	counts := make(map[kind]int)
	events := make(map[kv.Action]kv.Action) // the last one kept, by its text
	for _, a := range slices.SortedStableFunc(slices.Values(all), newestFirst) {
		if a.Interface == "" {
			text := kv.Action{Name: a.Name, Object: a.Object, Detail: a.Detail}
			if kept, ok := events[text]; ok && kept.Node != a.Node && kept.Time.Sub(a.Time) < sameEvent {
				continue
			}
			events[text] = a
		}
		var k kind
		if succeeded(&a) {
			k = kind{a.User, a.Name}
		}
		if counts[k] == len(ranks) {
			ranks = append(ranks, nil)
		}
		ranks[counts[k]] = append(ranks[counts[k]], a)
		counts[k]++
	}
	kept := slices.Concat(ranks...)
	kept = kept[:min(len(kept), Remembered)]
	slices.SortStableFunc(kept, newestFirst)
	return kept
}
