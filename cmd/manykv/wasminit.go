package main

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	visitorsjs "github.com/manykv/manykv/examples/visitors-js"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/wasi/wit"
)

const wasmInitHelp = `Write the project of a small web site to DIR, with all the WIT that it needs. The site counts
its visitors with wasi:keyvalue. The command prints how to build and serve it.

LANGUAGE is js, for npm and jco, or rust, for Cargo and wit-bindgen. DIR may exist, but if
one of the project's files does, the command writes nothing.

Exit codes: 0 success; 1 failure; 2 usage error.`

//go:embed rustproject/Cargo.toml rustproject/src rustproject/wit
var rustProject embed.FS

// project is what `wasm init` writes for a language.
type project struct {
	sources   projectPart
	wasi      []string // the packages of WASI that its sources lack
	build     []string // commands
	component string   // the file that they build
}

// projectPart is an embedded file or directory, and its path in a project.
type projectPart struct {
	files    fs.FS
	from, to string
}

var projects = map[string]project{
	"js": {
		sources: projectPart{visitorsjs.Project, ".", "."}, wasi: []string{"config"},
		build: []string{"npm install", "npm run build"}, component: "visitors.wasm",
	},
	"rust": {
		sources: projectPart{rustProject, "rustproject", "."}, wasi: []string{"clocks", "config", "http", "io"},
		build:     []string{"rustup target add wasm32-wasip2", "cargo build --release --target wasm32-wasip2"},
		component: "target/wasm32-wasip2/release/visitors.wasm",
	},
}

func wasmInitCommand(t *terminal.Terminal) *cobra.Command {
	return &cobra.Command{
		Use:   "init LANGUAGE DIR",
		Short: "Write the project of a guest in JavaScript or Rust",
		Long:  wasmInitHelp,
		RunE: func(_ *cobra.Command, args []string) error {
			language, dir := args[0], args[1]
			p, ok := projects[language]
			if !ok {
				return exitcode.Usagef("LANGUAGE %q, want js or rust", language)
			}
			if err := p.write(dir); err != nil {
				return err
			}
			t.Out.Printf("wrote the project; to build and serve it:\n  cd %s\n  %s\n  %s wasm serve %s --memory --bucket-map =visitors\n",
				terminal.ShellWord(dir), strings.Join(p.build, "\n  "), fromAnywhere(t.Err.Command()), p.component)
			return nil
		},
	}
}

// fromAnywhere returns a program's name in a form that also works in another directory.
func fromAnywhere(program string) string {
	absolute, err := filepath.Abs(program)
	if err != nil || filepath.Base(program) == program || filepath.IsAbs(program) {
		return program
	}
	return terminal.ShellWord(absolute)
}

// files returns the contents of the project's files, by their paths in dir.
func (p project) files(dir string) (map[string][]byte, error) {
	parts := []projectPart{p.sources, {wit.KeyValue, "draft2", "wit/deps/keyvalue"}}
	for _, name := range p.wasi {
		parts = append(parts, projectPart{wit.WASI, "wit/" + name + ".wit", "wit/deps/" + name + ".wit"})
	}
	files := make(map[string][]byte)
	for _, part := range parts {
		err := fs.WalkDir(part.files, part.from, func(name string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() {
				files[filepath.Join(dir, part.to, strings.TrimPrefix(name, part.from))], err = fs.ReadFile(part.files, name)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return files, nil
}

// write creates the project's files, unless one of them exists.
func (p project) write(dir string) error {
	files, err := p.files(dir)
	if err != nil {
		return err
	}
	names := slices.Sorted(maps.Keys(files))
	for _, name := range names {
		if _, err := os.Lstat(name); err == nil {
			return exitcode.Hint(fmt.Errorf("%s exists, so nothing was written", name), "choose a new directory")
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	for _, name := range names {
		if err := os.MkdirAll(filepath.Dir(name), 0o777); err != nil {
			return err
		}
		if err := createFile(name, files[name]); err != nil {
			return err
		}
	}
	return nil
}
