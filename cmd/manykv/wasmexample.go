package main

import (
	"errors"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	visitors "github.com/manykv/manykv/examples/visitors-rust"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
)

const wasmExampleHelp = `Write a small guest to FILE (default: visitors.wasm), to try 'manykv wasm serve'. It is a
web site that counts the visitors of its pages, and reads all counts with one get-many. It
logs each visit with wasi:logging, and takes its title from the key "title" of wasi:config.

The command does not overwrite another file.` + exitsHelp

func wasmExampleCommand(t *terminal.Terminal) *cobra.Command {
	return &cobra.Command{
		Use:   "example [FILE]",
		Short: "Write an example guest that serves HTTP",
		Long:  wasmExampleHelp,
		RunE: func(_ *cobra.Command, args []string) error {
			file := "visitors.wasm"
			if len(args) > 0 {
				file = args[0]
			}
			if err := writeExample(file); err != nil {
				return err
			}
			t.Out.Printf("wrote %s; to serve it:\n  %s wasm serve %s --memory --bucket-map =visitors\n", file, t.Err.Command(), terminal.ShellWord(file))
			return nil
		},
	}
}

// writeExample creates the file, unless it already contains the example.
func writeExample(file string) error {
	err := createFile(file, []byte(visitors.Component))
	if errors.Is(err, fs.ErrExist) {
		if holdsExample(file) {
			return nil
		}
		return exitcode.Hint(err, "choose another name: 'manykv wasm example FILE'")
	}
	return err
}

// createFile writes a file that must not exist. After a failure, it removes the file.
func createFile(file string, content []byte) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(file))
	}
	return nil
}

func holdsExample(file string) bool {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() { // reading a pipe would block
		return false
	}
	found, err := readLimited(file, len(visitors.Component))
	return err == nil && string(found) == visitors.Component
}
