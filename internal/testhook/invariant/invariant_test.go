package invariant

import (
	"go/build"
	"slices"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestOnlyTestBuildsCheck(t *testing.T) {
	for tag, want := range map[string]string{"": "off.go", "race": "on.go", "crashpoints": "on.go"} {
		ctx := build.Default
		ctx.BuildTags = []string{tag}
		p, err := ctx.ImportDir(".", 0)
		testkit.Must(t, err)
		if !slices.Equal(p.GoFiles, []string{"invariant.go", want}) {
			t.Errorf("with the tag %q, the files are %q, want invariant.go and %s", tag, p.GoFiles, want)
		}
	}
}
