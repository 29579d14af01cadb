package check

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/Masterminds/semver/v3"
	"helm.sh/helm/v3/pkg/chart"
	"helm.sh/helm/v3/pkg/strvals"
	"sigs.k8s.io/yaml"
)

const repository = "../../../"

func read(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func metadata(t *testing.T, text string) (m chart.Metadata) {
	t.Helper()
	if err := yaml.Unmarshal([]byte(text), &m); err != nil {
		t.Fatal(err)
	}
	return m
}

// TestVersionFollowsTheChangelog: `helm history` shows only the chart's two versions, so they must name the release.
func TestVersionFollowsTheChangelog(t *testing.T) {
	m := metadata(t, read(t, chartDir+"/Chart.yaml"))
	if m.AppVersion != m.Version {
		t.Errorf("Chart.yaml has the version %s and the appVersion %s, want the same", m.Version, m.AppVersion)
	}
	found := regexp.MustCompile(`(?s)\n## Unreleased\n(.*?)## (\d\S*)\n`).FindStringSubmatch(read(t, repository+"CHANGELOG.md"))
	if found == nil {
		t.Fatal("CHANGELOG.md has no release below 'Unreleased'")
	}
	unchanged, last := strings.TrimSpace(found[1]) == "", found[2]
	isLast := unchanged && m.Version == last
	isNext := strings.HasSuffix(m.Version, "dev") && semver.MustParse(m.Version).GreaterThan(semver.MustParse(last))
	if !isLast && !isNext {
		t.Errorf("Chart.yaml has the version %s. Want %s in the commit of that release, and then a higher one that ends in -dev: see RELEASING.md", m.Version, last)
	}
}

// releases returns the releases that the upgrade tests know, the newest last.
func releases(t *testing.T) []string {
	t.Helper()
	list := regexp.MustCompile(`var Releases = \[\]string\{([^}]+)\}`).FindStringSubmatch(read(t, repository+"jepsen/testbed/release.go"))
	if list == nil {
		t.Fatal("jepsen/testbed/release.go has no list of releases")
	}
	return regexp.MustCompile(`[^\s",]+`).FindAllString(list[1], -1)
}

// TestVersionIsNew compares the chart with the released ones.
func TestVersionIsNew(t *testing.T) {
	now := metadata(t, read(t, chartDir+"/Chart.yaml"))
	compared := 0
	for _, release := range releases(t) {
		text, err := exec.CommandContext(t.Context(), "git", "show", release+":deploy/helm/manykv/Chart.yaml").Output()
		if err != nil {
			continue // it has no chart, or the clone is shallow
		}
		compared++
		if then := metadata(t, string(text)); !semver.MustParse(now.Version).GreaterThan(semver.MustParse(then.Version)) {
			t.Errorf("Chart.yaml has the version %s, want a higher one than %s of release %s", now.Version, then.Version, release)
		}
	}
	if compared == 0 {
		t.Skip("the history has no released chart")
	}
}

// TestValuesOfTheManual: the chart accepts what the manual's Helm commands set.
func TestValuesOfTheManual(t *testing.T) {
	sets := regexp.MustCompile(`--set ([\w.]+=[^\s`+"`"+`]+)`).FindAllStringSubmatch(read(t, manual)+read(t, repository+"docs/backup.md"), -1)
	if len(sets) == 0 {
		t.Fatal("the manual sets no values")
	}
	for _, set := range sets {
		given, err := strvals.ToYAML(set[1])
		if err == nil {
			_, err = render("manykv", "default", given)
		}
		if err != nil {
			t.Errorf("%s: %v", set[0], err)
		}
	}
}
