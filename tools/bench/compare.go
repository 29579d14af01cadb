package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/manykv/manykv/internal/benchload"
)

// The values of --parts, --stores and --rows.
var (
	allParts  = list{"three", "one", "large-values"}
	allStores = list{"manykv", "kvrocks", "etcd", "valkey", "redis"}
	allRows   = slices.Concat(benchload.AllOps, list{"restart", "memory", "small-cache", "disk", "written", "leader", "batches"})
)

// The names of the markers between which --into puts the tables.
const oneNodeMarker, threeNodesMarker, batchesMarker = "one-node", "compare", "batches"

// The part large-values has a twentieth of the keys, so that its data set has about the same size.
const largeValueSize, largeValueShare = 6 << 10, 20

// runCompare runs the parts of the comparison. It saves each part as soon as it has finished, and
// continues with the next one if a part fails.
func runCompare(ctx context.Context, o *options, about *report) error {
	if o.into != "" && slices.ContainsFunc([]string{"rows", "stores"}, given) {
		progress("--rows and --stores give incomplete tables: %s stays unchanged", o.into)
		o.into = ""
	}
	if err := o.checkCompare(); err != nil {
		return err
	}
	var errs []error
	one, three := *about, *about
	if o.parts.has("three") {
		err := compareThreeNodes(ctx, *o, &three)
		errs = append(errs, err, saveThreeNodes(*o, &three, err == nil))
	}
	oneComplete := false
	if o.parts.has("one") && ctx.Err() == nil {
		err := compareOneNode(ctx, *o, &one, false)
		if err == nil {
			oneComplete = true
			err = o.save(&one, oneNodeMarker, oneNodeTable(&one), "")
		}
		errs = append(errs, err)
	}
	if o.parts.has("large-values") && ctx.Err() == nil {
		large := *o
		large.keys, large.value = max(1, o.keys/largeValueShare), largeValueSize
		large.writeDuration /= 2 // large values fill the write buffers more than twice as fast
		if !oneComplete {
			large.into = "" // its rows alone must not replace the table
		}
		err := compareOneNode(ctx, large, &one, true)
		if err == nil {
			err = large.save(&one, oneNodeMarker, oneNodeTable(&one), "")
		}
		errs = append(errs, err)
	}
	if len(one.Figures) > 0 {
		fmt.Println(oneNodeTable(&one))
	}
	return errors.Join(errs...)
}

// saveThreeNodes prints and saves the tables of three nodes. Incomplete ones go only to --dir.
func saveThreeNodes(o options, r *report, complete bool) error {
	if len(r.Cells) == 0 {
		return nil
	}
	if !complete {
		o.into = ""
	}
	fmt.Println(table(r))
	err := o.save(r, threeNodesMarker, table(r), plot(r))
	if len(r.Batches) == 0 {
		return err
	}
	fmt.Println(batchesTable(r))
	return errors.Join(err, o.save(r, batchesMarker, batchesTable(r), ""))
}

// checkCompare finds mistakes that would otherwise show only after minutes of measuring.
func (o *options) checkCompare() error {
	errs := []error{o.parts.check("parts", allParts), o.stores.check("stores", allStores), o.rows.check("rows", allRows)}
	for marker, part := range map[string]string{oneNodeMarker: "one", threeNodesMarker: "three", batchesMarker: "three"} {
		if o.into != "" && o.parts.has(part) {
			_, _, err := cutAtMarkers(o.into, marker)
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// checkMode does the same for a mode that writes one table, needs some programs and has no use for some flags.
func (o *options) checkMode(marker string, programs []string, unused ...string) (err error) {
	if o.into != "" {
		_, _, err = cutAtMarkers(o.into, marker)
	}
	for _, program := range programs {
		_, missing := exec.LookPath(program)
		err = errors.Join(err, missing)
	}
	for _, name := range unused {
		if given(name) {
			err = errors.Join(err, fmt.Errorf("--%s cannot be used with bench-%s", name, marker))
		}
	}
	return err
}

// callerCounts returns the numbers in --callers.
func (o *options) callerCounts() (counts []int, err error) {
	for _, word := range o.callers {
		n, err := strconv.Atoi(word)
		if err != nil || n < 1 {
			return nil, fmt.Errorf("--callers %q, want numbers from 1, separated by commas", word)
		}
		counts = append(counts, n)
	}
	return counts, nil
}

func installed(program string) bool {
	_, err := exec.LookPath(program)
	return err == nil
}

// available returns the candidates that are in --stores and installed. It notes missing peers in the report.
func (o *options) available(r *report, candidates ...string) (names []string) {
	for _, name := range candidates {
		switch {
		case !o.stores.has(name):
		case name == "manykv" || installed(o.program(name)):
			names = append(names, name)
		default:
			progress("%-7s is skipped: %s was not found; add it to PATH or name it with --%[1]s", name, o.program(name))
			r.note(fmt.Sprintf("Skipped, because it is not installed: %s.", name))
		}
	}
	return names
}

// withMemory sets the memory of manykv's nodes, unless --memory has set it.
func (o *options) withMemory(size string) { o.memory = cmp.Or(o.memory, size) }

// save writes a table and its plot, if it has one, to --dir and --into.
func (o *options) save(r *report, marker, text, svg string) error {
	files := make(map[string]string)
	if o.dir != "" {
		data, err := json.MarshalIndent(r, "", "  ")
		if err = errors.Join(err, os.MkdirAll(o.dir, 0o755)); err != nil {
			return err
		}
		base := filepath.Join(o.dir, marker)
		files[base+".json"], files[base+".md"], files[base+".svg"] = string(data)+"\n", text, svg
	}
	var errs []error
	if o.into != "" {
		if svg != "" {
			picture := strings.TrimSuffix(o.into, ".md") + ".svg"
			files[picture] = svg
			text += fmt.Sprintf("\n![Keys per second during sustained writes](%s)\n", filepath.Base(picture))
		}
		errs = append(errs, insert(o.into, marker, text))
	}
	for name, content := range files {
		if content != "" {
			errs = append(errs, os.WriteFile(name, []byte(content), 0o644))
		}
	}
	return errors.Join(errs...)
}

// publish prints a table, and puts it between the markers of a name in --into.
func (o *options) publish(name, text string) error {
	fmt.Println(text)
	if o.into == "" {
		return nil
	}
	return insert(o.into, name, text)
}

// insert replaces the part of a Markdown file between <!-- name --> and <!-- /name -->.
func insert(file, name, text string) error {
	before, after, err := cutAtMarkers(file, name)
	if err != nil {
		return err
	}
	return os.WriteFile(file, []byte(before+"\n"+text+"\n"+after), 0o644)
}

// cutAtMarkers returns a file's text up to and including <!-- name -->, and from <!-- /name --> on.
func cutAtMarkers(file, name string) (before, after string, err error) {
	page, err := os.ReadFile(file)
	if err != nil {
		return "", "", err
	}
	begin, end := "<!-- "+name+" -->\n", "<!-- /"+name+" -->"
	before, rest, found := strings.Cut(string(page), begin)
	_, after, ended := strings.Cut(rest, end)
	if !found || !ended {
		return "", "", fmt.Errorf("%s has no %s … %s", file, strings.TrimSpace(begin), end)
	}
	return before + begin, end + after, nil
}
