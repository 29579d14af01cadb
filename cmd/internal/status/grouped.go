package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/manykv/manykv/gateway/console"
)

const (
	// maxAlike is how many messages of one kind are shown one by one. More would hide the other kinds.
	maxAlike = 4
	// maxNames is how many nodes or shards a message names: about a line.
	maxNames = 12
)

// alike collects messages of one kind, each about a node or a shard.
type alike struct {
	about  []string
	alerts []console.Alert
}

func (a *alike) add(about any, alert console.Alert) {
	a.about, a.alerts = append(a.about, fmt.Sprint(about)), append(a.alerts, alert)
}

func (a *alike) addText(about any, text string) { a.add(about, console.Alert{Text: text}) }

// grouped returns the messages if they are few. Otherwise it returns the summary, with the first message as an
// example. The summary is a format for the number of messages and the names of what they are about.
func (a *alike) grouped(summary string) []console.Alert {
	if len(a.alerts) <= maxAlike {
		return a.alerts
	}
	first := a.alerts[0]
	first.Text = fmt.Sprintf(summary, len(a.alerts), names(slices.Compact(slices.Clone(a.about)))) + "; for example, " + first.Text
	return []console.Alert{first}
}

// names lists nodes or shards.
func names[T any](all []T) string { return abridged(all, ", ", maxNames) }

// abridged joins the first items, and says how many more there are.
func abridged[T any](all []T, separator string, most int) string {
	var shown []string
	for _, item := range all[:min(len(all), most)] {
		shown = append(shown, fmt.Sprint(item))
	}
	if len(all) > most {
		shown = append(shown, fmt.Sprintf("and %d more", len(all)-most))
	}
	return strings.Join(shown, separator)
}
