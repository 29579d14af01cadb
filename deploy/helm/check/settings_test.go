package check

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// schema is the part of a JSON schema from which the tests derive values.
type schema struct {
	Type       any // a name, or a list of names
	Enum       []any
	AnyOf      []schema
	Pattern    string
	Properties map[string]schema
}

func settingsIn(t *testing.T, file string) map[string]schema {
	t.Helper()
	return decode[schema](t, file).Properties["settings"].Properties
}

// samples returns all choices of a schema, and a value of each of its types.
func (s schema) samples() []any {
	all := append([]any(nil), s.Enum...)
	for _, alternative := range s.AnyOf {
		all = append(all, alternative.samples()...)
	}
	types := fmt.Sprint(s.Type)
	if strings.Contains(types, "integer") {
		all = append(all, 1<<30)
	}
	if strings.Contains(types, "boolean") {
		all = append(all, true)
	}
	for _, text := range []string{"text", "1GiB", "5s"} {
		if strings.Contains(types, "string") && regexp.MustCompile(s.Pattern).MatchString(text) {
			return append(all, text)
		}
	}
	return all
}

// TestDocumentedSettings: each one reaches the nodes, unless the chart sets it and says so.
func TestDocumentedSettings(t *testing.T) {
	const features = "api: {enabled: true}\nredis: {enabled: true}\nautoReplace: true\n"
	own := manifests(mustRender(t, features))
	settings := settingsIn(t, read(t, chartDir+"/values.schema.json"))
	table := strings.Split(read(t, repository+"docs/settings.md"), "\n## ")[1]
	rows := regexp.MustCompile("(?m)^\\| `(\\w+)`").FindAllStringSubmatch(table, -1)
	if len(rows) != len(settings) {
		t.Errorf("the manual has %d settings, the schema %d: run make docs manifests", len(rows), len(settings))
	}
	for _, row := range rows {
		name := row[1]
		samples := settings[name].samples()
		if len(samples) == 0 {
			t.Fatalf("the schema allows no value for %s: run make manifests", name)
		}
		variable := "name: MANYKV_" + strings.ToUpper(name) + "\n"
		isOwn := strings.Contains(own, variable) || name == "name" // which is in the pod's certificate
		rendered, err := render("kv", "stores", fmt.Sprintf("%ssettings: {%s: %#v}", features, name, samples[0]))
		if isOwn && err != nil && strings.Contains(err.Error(), name+" is set by the chart") {
			continue
		}
		if count := strings.Count(manifests(rendered), variable); count != 1 {
			t.Errorf("%s is set %d times, want once; error: %v", name, count, err)
		}
	}
}

func TestAlertFollowsTheJournalsSize(t *testing.T) {
	for size, bytes := range map[string]int{
		"0": 512 << 20, "4294967296": 4 << 30, "'4294967296'": 4 << 30, "3GiB": 3 << 30, "1.5 gb": 1.5e9, "96Mi": 96 << 20,
	} {
		rules := manifests(mustRender(t, "prometheusRule: {enabled: true}\nsettings: {journal_bytes: "+size+"}"))
		got := regexp.MustCompile(`expr: manykv_log_bytes.*`).FindString(rules)
		if want := fmt.Sprint("> ", 2*bytes); !strings.HasSuffix(got, want) {
			t.Errorf("%s: got %q, want %q", size, got, want)
		}
	}
}
