package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"github.com/spf13/cobra"

	"github.com/manykv/manykv/internal/config"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/host/durable"
	"github.com/manykv/manykv/internal/textfile"
)

// contexts is the content of contexts.toml: the saved clusters.
type contexts struct {
	Current  string            `toml:"current,omitempty"`
	Contexts map[string]string `toml:"contexts"` // configuration files by name

	path string // "" if there is no directory for it
}

// loadContexts reads the file; it may not exist.
func loadContexts(lookupEnv func(string) (string, bool)) (*contexts, error) {
	known := &contexts{Contexts: make(map[string]string)}
	dir := userDir(lookupEnv, "XDG_CONFIG_HOME", ".config")
	if dir == "" {
		return known, nil
	}
	known.path = filepath.Join(dir, "contexts.toml")
	text, err := textfile.Read(known.path)
	if errors.Is(err, fs.ErrNotExist) {
		return known, nil
	}
	if err == nil {
		err = config.Decode(known.path, text, known)
	}
	if err != nil {
		return nil, err
	}
	return known, nil
}

// userDir returns manykv's directory below the one that an XDG variable names, or else below
// inHome in the home directory; "" if neither is known.
func userDir(lookupEnv func(string) (string, bool), variable, inHome string) string {
	dir, _ := lookupEnv(variable)
	if !filepath.IsAbs(dir) { // required by the XDG specification
		home, _ := lookupEnv(homeVariable())
		if home == "" {
			return ""
		}
		dir = filepath.Join(home, inHome)
	}
	return filepath.Join(dir, "manykv")
}

// homeVariable returns the name of the variable that names the home directory.
func homeVariable() string {
	if runtime.GOOS == "windows" {
		return "USERPROFILE"
	}
	return "HOME"
}

// save replaces the file atomically.
func (k *contexts) save() error {
	if k.path == "" {
		return fmt.Errorf("no directory for contexts: neither XDG_CONFIG_HOME nor %s is set", homeVariable())
	}
	text, err := toml.Marshal(k)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(k.path), 0o700); err != nil {
		return err
	}
	return durable.Replace(k.path, fmt.Sprintf("%s.%d", k.path, os.Getpid()), text, 0o600)
}

func (k *contexts) names() []string { return slices.Sorted(maps.Keys(k.Contexts)) }

// file returns the configuration file of a context.
func (k *contexts) file(name string) (string, error) {
	if file, ok := k.Contexts[name]; ok {
		return file, nil
	}
	if len(k.Contexts) == 0 {
		return "", exitcode.Usagef("no context %q; create it with 'manykv context add NAME FILE'", name)
	}
	return "", exitcode.Usagef("no context %q, want one of: %s", name, strings.Join(k.names(), ", "))
}

// readContext reads the configuration of a context.
func readContext(name string, lookupEnv func(string) (string, bool)) (*configuration, error) {
	known, err := loadContexts(lookupEnv)
	if err != nil {
		return nil, err
	}
	file, err := known.file(name)
	if err != nil {
		return nil, err
	}
	cfg, err := readFile(file, noVariables)
	if err != nil {
		return nil, fmt.Errorf("context %s: %w", name, err)
	}
	return cfg, nil
}

// noVariables is an empty environment, for configurations that the real one must not affect.
func noVariables(string) (string, bool) { return "", false }

func contextCommand(t *cli) *cobra.Command {
	return parentCommand("context", "Save clusters by name, and choose the one that commands use",
		contextAddCommand(t), contextCurrentCommand(t), contextListCommand(t), contextRemoveCommand(t), contextUseCommand(t))
}

var contextName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]*$`)

func contextAddCommand(t *cli) *cobra.Command {
	var use bool
	cmd := &cobra.Command{
		Use:   "add NAME FILE",
		Short: "Save a cluster under a name",
		Long: `Save a cluster's configuration under a name, for use with --context and 'manykv context
use'. FILE is a client.toml, as written by 'manykv cert client', or its directory. The
file and its certificates stay where they are. If NAME exists, it is updated to FILE.

Names are stored in manykv/contexts.toml under XDG_CONFIG_HOME, which defaults to
~/.config.`,
		RunE: func(_ *cobra.Command, args []string) error {
			name := args[0]
			if !contextName.MatchString(name) {
				return exitcode.Usagef("NAME %q, want letters, digits, '-', '_' and '.'", name)
			}
			file, err := config.Path(args[1])
			if err == nil {
				file, err = filepath.Abs(file)
			}
			if err != nil {
				return err
			}
			if isDir(file) {
				file = filepath.Join(file, clientFile)
			}
			if _, err := readFile(file, noVariables); err != nil {
				return err
			}
			err = changeContexts(t.lookupEnv, func(known *contexts) error {
				known.Contexts[name] = file
				if use {
					known.Current = name
				}
				return nil
			})
			if err == nil && use {
				t.tellOther()
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&use, "use", false, "also make it the current context")
	return cmd
}

// changeContexts loads the contexts, changes them and saves them.
func changeContexts(lookupEnv func(string) (string, bool), change func(*contexts) error) error {
	known, err := loadContexts(lookupEnv)
	if err != nil {
		return err
	}
	if err := change(known); err != nil {
		return err
	}
	return known.save()
}

// tellOther warns if commands in this directory use another cluster than the current context's.
func (t *cli) tellOther() {
	instead := ""
	if _, err := os.Stat(filepath.Join(defaultDir, clientFile)); err == nil {
		instead = "the cluster of " + defaultDir + " in this directory"
	}
	if file, _ := t.lookupEnv("MANYKV_CONFIG"); file != "" {
		instead = "MANYKV_CONFIG=" + file
	}
	if instead != "" {
		t.Err.Printf("%s takes precedence; see 'manykv help connection' for the order\n", instead)
	}
}

func contextUseCommand(t *cli) *cobra.Command {
	return &cobra.Command{
		Use:   "use NAME",
		Short: "Set the cluster that commands use",
		Long: `Set the current context: the cluster that commands use if nothing else selects one. It
applies without --config, --context and MANYKV_CONFIG, and outside a directory with a
cluster of 'manykv up'. See 'manykv help connection' for the full order.`,
		RunE: func(_ *cobra.Command, args []string) error {
			err := changeContexts(t.lookupEnv, func(known *contexts) error {
				_, err := known.file(args[0])
				known.Current = args[0]
				return err
			})
			if err == nil {
				t.tellOther()
			}
			return err
		},
	}
}

func contextRemoveCommand(t *cli) *cobra.Command {
	return &cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a saved cluster",
		Long:  "Remove a saved cluster from the list. Its client.toml and certificates are kept.",
		RunE: func(_ *cobra.Command, args []string) error {
			return changeContexts(t.lookupEnv, func(known *contexts) error {
				if _, err := known.file(args[0]); err != nil {
					return err
				}
				delete(known.Contexts, args[0])
				if known.Current == args[0] {
					known.Current = ""
				}
				return nil
			})
		},
	}
}

func contextCurrentCommand(t *cli) *cobra.Command {
	return &cobra.Command{
		Use:   "current",
		Short: "Print the name of the current context",
		Long:  "Print the name of the current context. Fail if there is none.",
		RunE: func(*cobra.Command, []string) error {
			known, err := loadContexts(t.lookupEnv)
			switch {
			case err != nil:
				return err
			case known.Current == "":
				return exitcode.Hint(errors.New("no current context"), "set one with 'manykv context use NAME'")
			}
			t.Out.Printf("%s\n", known.Current)
			t.tellOther()
			return nil
		},
	}
}

// listedContext is a context in the output of list.
type listedContext struct {
	Name    string   `json:"name"`
	Current bool     `json:"current"`
	Addrs   []string `json:"addrs"`
	Config  string   `json:"config"`
	Error   string   `json:"error,omitempty"` // why the configuration cannot be read
}

func contextListCommand(t *cli) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the saved clusters",
		Long:  "List the saved clusters with their addresses and configuration files. A * marks the current one.",
		RunE: func(*cobra.Command, []string) error {
			known, err := loadContexts(t.lookupEnv)
			if err != nil {
				return err
			}
			var list []listedContext
			rows := [][]string{{"CURRENT", "NAME", "ADDRESSES", "CONFIG"}}
			for _, name := range known.names() {
				c := listedContext{Name: name, Current: name == known.Current, Addrs: []string{}, Config: known.Contexts[name]}
				row := []string{"", name, "-", c.Config}
				if c.Current {
					row[0] = "*"
				}
				if cfg, err := readFile(c.Config, noVariables); err != nil {
					c.Error = err.Error()
				} else if len(cfg.Addrs) > 0 {
					c.Addrs, row[2] = cfg.Addrs, strings.Join(cfg.Addrs, ",")
				}
				list, rows = append(list, c), append(rows, row)
			}
			return t.ResultTable(list, rows)
		},
	}
	cmd.Flags().BoolVar(&t.AsJSON, "json", false, "print one JSON array")
	return cmd
}
