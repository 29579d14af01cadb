package console

import (
	_ "embed"
	"encoding/json"
	"io"
	"net/http"
	"strings"
)

// History is the load of the cluster, or of one node, during the last hour, in steps, oldest first.
type History struct {
	Step   float64   `json:"step"`   // seconds
	Ended  int64     `json:"ended"`  // end of the latest step, in Unix seconds
	Nodes  []int     `json:"nodes"`  // number of nodes included; 0: no data for this step
	Failed []float64 `json:"failed"` // requests per second
	Disk   []uint64  `json:"disk"`   // bytes on the fullest node
	Reads  Served    `json:"reads"`
	Writes Served    `json:"writes"`
}

// Served is the load from one kind of request.
type Served struct {
	Requests []float64 `json:"requests"` // per second
	Keys     []float64 `json:"keys"`     // per second
	P50      []float64 `json:"p50"`      // milliseconds; 0: no requests
	P99      []float64 `json:"p99"`
}

const (
	historyPath = "/history"
	// plotsPath is the path of a much larger script, which page.js loads after the page is shown.
	plotsPath = "/plots.js"
)

var (
	//go:embed uplot/uPlot.iife.min.js
	uplotScript string
	//go:embed uplot/uPlot.min.css
	uplotStyle string
	//go:embed plots.css
	plotsStyle string
	//go:embed plots.js
	plotsScript string

	// Without strict mode, the functions in the block of plots.js would replace their namesakes in page.js.
	plots = "'use strict';\n" + uplotScript + "\nconst plotsStyle = " + toJSON(uplotStyle+plotsStyle) + "\n" + plotsScript
	// plotsURL depends on the script's contents, so that browsers can cache it.
	plotsURL = plotsPath + "?" + strings.NewReplacer("+", "", "/", "", "'", "", "=", "", "sha256-", "").Replace(digest(plots))[:12]
)

// toJSON encodes a value, also for use as a JavaScript literal.
func toJSON(value any) string {
	b, err := json.Marshal(value)
	if err != nil { // only a bug causes this: all numbers are finite
		panic(err)
	}
	return string(b)
}

// sendHistory responds with the data for the plots of the node in the query, or of all nodes together.
func (h *Handler) sendHistory(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_, _ = io.WriteString(w, toJSON(h.cfg.History(r.URL.Query().Get("node")))) // fails only if the client is gone
}

func sendPlots(w http.ResponseWriter) {
	w.Header().Set("Cache-Control", "private, immutable, max-age=31536000")
	w.Header().Set("Content-Type", "text/javascript; charset=utf-8")
	_, _ = w.Write([]byte(plots)) // fails only if the client is gone
}
