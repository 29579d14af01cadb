//go:build linux

package report

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"runtime"
	"time"

	"github.com/manykv/manykv/jepsen/nemesis"
)

//go:embed page.html
var pageText string

var pageTemplate = template.Must(template.New("page").Funcs(template.FuncMap{
	"ms":   func(d time.Duration) string { return d.Round(time.Millisecond).String() },
	"at":   func(ns int64) time.Duration { return time.Duration(ns) },
	"took": func(f nemesis.Record) time.Duration { return time.Duration(f.End - f.Begin) },
}).Parse(pageText))

// page is what the report shows.
type page struct {
	*Run
	Passed                        bool
	Ended, Machine                string
	Pictures                      []string // files with Porcupine's pictures of broken keys
	Throughput, Latency, Timeline template.HTML
}

func (r *Run) page(pictures []string) page {
	length := int64(r.Length)
	for _, f := range r.Faults {
		length = max(length, f.End)
	}
	return page{
		Run: r, Passed: r.Err() == nil, Ended: time.Now().UTC().Format(time.RFC3339),
		Machine:  fmt.Sprintf("%s/%s, %d processors, %s", runtime.GOOS, runtime.GOARCH, runtime.NumCPU(), runtime.Version()),
		Pictures: pictures,
		// The plots escape what they show.
		Throughput: template.HTML(plotThroughput(r.History, r.Faults, length)),
		Latency:    template.HTML(plotLatency(r.History, r.Faults, length)),
		Timeline:   template.HTML(plotTimeline(r.Faults, length)),
	}
}

func (p page) write(w io.Writer) error { return pageTemplate.Execute(w, p) }
