package console

import (
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"fmt"
	"html/template"
	"net/http"
	"slices"
	"strings"
	"time"

	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/bytesize"
	"github.com/manykv/manykv/kv"
)

// Cluster is the state of the cluster as shown on the page.
type Cluster struct {
	Summary string // the first line of `manykv status`
	Level   string // the level of that verdict: "healthy", "warning" or "critical"

	Alerts []Alert // reasons why data is unavailable
	Notes  []Alert // less urgent information
	Nodes  []Node
	Tasks  []Task
	Shards []Shard

	// ShardSummary is set if there are too many shards to show. Then Shards has those that need attention most, and
	// MoreShards counts the others that do.
	ShardSummary string
	MoreShards   int

	MoreTasks int // busy tasks that Tasks omits
}

// Alert is a message with a suggestion.
type Alert struct {
	Text    string `json:"text"`
	Detail  string `json:"detail,omitempty"`  // further facts, as sentences
	Help    string `json:"help,omitempty"`    // advice on what to do
	Command string `json:"command,omitempty"` // the command to run next
	Disk    bool   `json:"-"`                 // whether the message warns of a low or full disk
	Quota   bool   `json:"-"`                 // whether the message warns of buckets over their quotas
}

// Node is a row in the table of nodes.
type Node struct {
	Name, Addr, Zone, State, Version string
	URL                              string // of its console; empty: unknown
	Until                            string // expiry date of its certificate
	Disk, Memory                     string
	Free                             string // free space on its disk
	Cache, Hits                      string // size of the value cache, and its recent hit rate
	Leads                            int
	Bad                              bool // not serving
}

// Task is a row in the table of background work.
type Task struct {
	Node, Name     string
	Share, Backlog string
	Limit          string // the limit that all tasks of the node share
}

// Shard is a row in the table of shards.
type Shard struct {
	Name, Slots string
	Leader      string // empty: none
	Replicas    []Replica
}

// Replica is a copy of a shard.
type Replica struct {
	Node string
	Is   string // a remark, such as "7 behind" or "unreachable"; may be empty
	Bad  bool   // not following its leader
}

// page is the data for the template.
type page struct {
	Cluster
	Path     string
	At       string // time of day
	Buckets  *bucketPage
	User     string // who is signed in; empty: nobody
	ReadOnly bool   // the user may write to none of the buckets
	Admin    bool   // the user may see users and their actions
	Refused  bool   // the page has only a message
	Retries  bool   // the reason for the refusal may pass

	Own       ownNode
	HasSecret bool // the user can sign out

	Top    *kv.Top
	Bucket string // the only bucket in Top; empty: all

	Actions, Events []kv.Action
}

func newPage(r *http.Request, access httpapi.Access) *page {
	return &page{
		Path: r.URL.Path, At: time.Now().UTC().Format(time.TimeOnly),
		User: access.User(), Admin: access.May(kv.RoleAdmin, kv.AllBuckets), HasSecret: hasSecret(r),
	}
}

// Live reports whether the page refreshes itself.
func (p *page) Live() bool { return !p.Refused || p.Retries }

// HeldBack returns the buckets whose writes are held back.
func (p *page) HeldBack() []kv.HeldBack {
	if p.Top != nil {
		return p.Top.HeldBack
	}
	return p.Buckets.HeldBack
}

// IsHeldBack reports whether a bucket is among them.
func (p *page) IsHeldBack(bucket string) bool {
	return slices.ContainsFunc(p.HeldBack(), func(held kv.HeldBack) bool { return held.Bucket == bucket })
}

// nameBuckets adds the user's buckets to the first warning about a disk, and to the one about quotas.
func (p *page) nameBuckets(buckets []bucketRow) {
	sizes := func() (all []kv.BucketSize) {
		for i := range buckets {
			all = append(all, buckets[i].BucketSize)
		}
		return all
	}
	all := slices.Concat(p.Alerts, p.Notes) // a copy, because all users share the originals
	p.Alerts, p.Notes = all[:len(p.Alerts)], all[len(p.Alerts):]
	if i := slices.IndexFunc(all, func(a Alert) bool { return a.Disk }); i >= 0 {
		if largest := Largest(sizes()); largest != "" {
			all[i].Text += "; " + largest
		}
	}
	if i := slices.IndexFunc(all, func(a Alert) bool { return a.Quota }); i >= 0 {
		all[i].Detail = OverQuota(sizes())
	}
}

// Title returns the page's title. It shows alerts even while another tab is open.
func (p *page) Title() string {
	switch len(p.Alerts) {
	case 0:
		return "manykv"
	case 1:
		return "⚠ " + p.Alerts[0].Text
	}
	return fmt.Sprintf("⚠ %d alerts – manykv", len(p.Alerts))
}

// ManyShards reports whether to show the shards in two columns: the table is long, and the names are short enough.
func (p *page) ManyShards() bool {
	const long, wide = 20, 10
	return len(p.Shards) > long && !slices.ContainsFunc(p.Nodes, func(n Node) bool { return len(n.Name) > wide })
}

// Zoned reports whether any node has a zone.
func (p *page) Zoned() bool {
	return slices.ContainsFunc(p.Nodes, func(n Node) bool { return n.Zone != "" })
}

var (
	//go:embed page.html
	markup string
	//go:embed usage.html
	usageMarkup string
	//go:embed shared.html
	sharedMarkup string
	//go:embed page.css
	styleSource string
	//go:embed page.js
	scriptSource string

	// Both are part of a page that browsers fetch every second.
	style, script = compact(styleSource, stylePadding), compact(scriptSource, scriptPadding)

	layout = template.Must(template.New("page").Funcs(template.FuncMap{
		"style":  func() template.HTML { return template.HTML("<style>" + style + "</style>") },
		"script": func() template.HTML { return template.HTML("<script>" + script + "</script>") },
		"plots":  func() string { return plotsURL },
		"shown":  shown, "rate": rate, "count": grouped[int64], "size": bytesize.Rough,
		"hits": HitRate, "advice": advice, "join": strings.Join,
		"percent": func(share float64) string { return fmt.Sprintf("%.0f%%", 100*share) },
		"flow":    func(bytes float64) string { return bytesize.Rough(int64(bytes)) },
	}).Parse(markup + usageMarkup + sharedMarkup))

	// policy allows only the page's own script and what it loads, and connections to the same node.
	policy = strings.Join([]string{
		"default-src 'none'", "style-src " + digest(style), "script-src 'strict-dynamic' " + digest(script), "connect-src 'self'", "img-src data:",
		"base-uri 'none'", "form-action 'self'", "frame-ancestors 'none'",
	}, "; ")
)

// digest returns the source expression for an inline text in a Content-Security-Policy.
func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}
