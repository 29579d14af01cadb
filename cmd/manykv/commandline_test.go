package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/manykv/manykv/internal/exitcode"
)

// wordsOf splits a command line, in which "" is an empty argument.
func wordsOf(line string) []string {
	words := strings.Fields(line)
	for i := range words {
		words[i] = strings.ReplaceAll(words[i], `""`, "")
	}
	return words
}

func TestEveryFlagRefusesAnEmptyValue(t *testing.T) {
	t.Parallel()
	root := printsTo(io.Discard).root()
	var accepted []string
	for _, cmd := range runnable(root) {
		cmd.InitDefaultHelpFlag()
		cmd.Flags().VisitAll(func(flag *pflag.Flag) {
			name := pathOf(cmd) + " --" + flag.Name
			lines := []string{name + "="}
			if flag.NoOptDefVal == "" {
				lines = append(lines, name+` ""`, name+` "" --`+flag.Name+" x", name+" x --"+flag.Name+` ""`)
			}
			for i, line := range lines {
				switch _, err := checkCommandLine(root, wordsOf(line)); {
				case err == nil && i == 0:
					accepted = append(accepted, name)
					return
				case err == nil || !strings.HasPrefix(err.Error(), "--"+flag.Name+" is empty"):
					t.Errorf("%s: got %v, want that the flag is empty", line, err)
				}
			}
		})
	}
	want := []string{
		"bench --ops", "get --default", "server --api", "server --http", "server --otlp", "server --redis",
		"wasm run --deny", "wasm run --read-only", "wasm serve --deny", "wasm serve --read-only",
		"wasm watch --deny", "wasm watch --from", "wasm watch --read-only", "wasm watch --watch", "watch --from",
	}
	slices.Sort(accepted)
	if !slices.Equal(accepted, want) {
		t.Errorf("these flags accept an empty value:\n%q, want\n%q", accepted, want)
	}
}

func TestOnlyKeysAndValuesMayBeEmptyArguments(t *testing.T) {
	t.Parallel()
	root := printsTo(io.Discard).root()
	var accepted []string
	for _, cmd := range runnable(root) {
		for i, name := range strings.Fields(cmd.Use)[1:] {
			if _, err := checkCommandLine(root, wordsOf(pathOf(cmd)+strings.Repeat(" x", i)+` ""`)); err == nil {
				accepted = append(accepted, name)
			}
		}
	}
	slices.Sort(accepted)
	if got, want := slices.Compact(accepted), []string{"KEY", "KEY...", "VALUE", "[ARGUMENT...]", "[KEY]"}; !slices.Equal(got, want) {
		t.Errorf("these arguments may be empty: %q, want %q", got, want)
	}
}

func TestUnsetVariablesAreUsageErrors(t *testing.T) {
	t.Chdir(t.TempDir())
	for line, says := range map[string]string{
		`bucket delete users --yes --context ""`:    "--context is empty",
		`--config "" bucket delete users --yes`:     "--config is empty",
		`bucket --config= delete users --yes`:       "--config is empty",
		`restore f --existing --bucket ""`:          "--bucket is empty",
		`restore f --existing --bucket b --as ""`:   "--as is empty",
		`copy from to --to-config ""`:               "--to-config is empty",
		`get b k -o ""`:                             "--output is empty",
		`up --fault-kinds kill, --nodes 0`:          "--fault-kinds has an empty item",
		`delete-many b --yes --from --json`:         "--from is followed by another flag",
		`delete-many b --yes --from --timeout=1s`:   "--from is followed by another flag",
		`delete-many b --from=--json --timeout 0s`:  "--timeout 0s, want more than 0",
		`delete-many b --from --other --timeout 0s`: "--timeout 0s, want more than 0",
		`export b ""`:                        "FILE is empty",
		`backup ""`:                          "PLACE is empty",
		`cert renew n1 ""`:                   "NAME is empty",
		`set b --timeout 0s -- --config= ""`: "--timeout 0s, want more than 0",
		`delete-many b --prefix a --prefix b --json`: "--prefix is repeated",
	} {
		t.Run(line, func(t *testing.T) { runHere(t, nil, wordsOf(line)...).mustFail(t, exitcode.Misused, says) })
	}
}

func TestASecondValueOfASelectorIsRefused(t *testing.T) {
	for line, refused := range map[string]bool{
		"import --key-column pk --key-column sk":     true,
		"set-many --value-column a --value-column b": true,
		"export --prefix a --prefix b":               true,
		"delete-many --prefix a --prefix b":          true,
		"restore --bucket a --bucket b":              true,
		"import --key-column pk --key-column pk":     false,
		"get --timeout 1s --timeout 2s":              false,
		"status --watch=1s --watch=2s":               false,
		"user add --bucket a --bucket b":             false,
	} {
		_, err := checkCommandLine(printsTo(io.Discard).root(), strings.Fields(line))
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "is repeated") {
			t.Errorf("%s: got %v, want a refusal: %t", line, err, refused)
		}
	}
}
