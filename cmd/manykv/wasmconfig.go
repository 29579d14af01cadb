package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/wasi"
)

// guestConfig holds the flags that set the guest's wasi:config and Spin variables.
type guestConfig struct{ files, variables, pairs []string }

// maxGuestConfigBytes limits a configuration file, as Kubernetes limits a ConfigMap.
const maxGuestConfigBytes = 1 << 20

func (c *guestConfig) flags(f *pflag.FlagSet) {
	f.StringArrayVar(&c.pairs, "guest-config", nil, "`KEY=VALUE` for the guest's wasi:config and Spin variables; repeatable")
	f.StringArrayVar(&c.files, "guest-config-file", nil, "`file` with keys and values for wasi:config: .env, .properties or .json; repeatable")
	f.StringArrayVar(&c.variables, "guest-config-env", nil, "environment variable to pass to wasi:config, as `[KEY=]VARIABLE`; repeatable")
}

// load returns the configuration. Variables override files, and --guest-config overrides both.
func (c *guestConfig) load(lookupEnv func(string) (string, bool)) (map[string]string, error) {
	config := make(map[string]string)
	for _, file := range c.files {
		if err := readGuestConfig(file, config); err != nil {
			return nil, exitcode.Usagef("--guest-config-file %s: %w", file, err)
		}
	}
	for _, v := range c.variables {
		key, variable, renamed := strings.Cut(v, "=")
		if !renamed {
			variable = key
		}
		if key == "" || variable == "" {
			return nil, exitcode.Usagef("--guest-config-env %q, want VARIABLE or KEY=VARIABLE", v)
		}
		value, ok := lookupEnv(variable)
		if !ok {
			return nil, exitcode.Usagef("--guest-config-env: the environment variable %q is not set", variable)
		}
		config[key] = value
	}
	for _, p := range c.pairs {
		key, value, ok := strings.Cut(p, "=")
		if !ok || key == "" {
			return nil, exitcode.Usagef("--guest-config %q, want KEY=VALUE", p)
		}
		config[key] = value
	}
	for key, value := range config {
		if !utf8.ValidString(key) || !utf8.ValidString(value) {
			return nil, exitcode.Usagef("the guest's configuration key %.100q or its value is not valid UTF-8", key)
		}
	}
	return config, nil
}

// readGuestConfig adds the keys and values of a file to config. The file's extension selects the format.
func readGuestConfig(file string, config map[string]string) error {
	o := records.Options{Format: records.Env, References: records.KeepReferences, NoFlags: true}
	switch strings.ToLower(filepath.Ext(file)) {
	case ".json":
		o.Format = records.Object
	case ".properties":
		o.Format = records.Properties
	case ".toml", ".yaml", ".yml", ".ini": // some of their lines look like NAME=VALUE, but mean something else
		return errors.New("want a .env, .properties or .json file")
	}
	text, err := readLimited(file, maxGuestConfigBytes)
	if err != nil {
		return err
	}
	for r, err := range records.Pairs(bytes.NewReader(text), o) {
		if err != nil {
			return err
		}
		config[r.Key] = string(r.Value)
	}
	return nil
}

// guestLevels are the levels of wasi:logging by name.
var guestLevels = map[string]slog.Level{
	"trace": wasi.LevelTrace, "debug": slog.LevelDebug, "info": slog.LevelInfo,
	"warn": slog.LevelWarn, "error": slog.LevelError, "critical": wasi.LevelCritical,
}

const guestLevelNames = "trace, debug, info, warn, error or critical"

func parseGuestLevel(name string) (slog.Level, error) {
	level, ok := guestLevels[strings.ToLower(name)]
	if !ok {
		return 0, fmt.Errorf("want %s", guestLevelNames)
	}
	return level, nil
}

// limitFlags has the flag for each field of wasi.Config and web.Config that the log names when a limit is reached.
var limitFlags = map[string]string{
	"MemoryBytes": "--max-memory", "Concurrent": "--concurrent", "Timeout": "--request-timeout",
	"BodyBytes": "--max-body", "AllBodyBytes": "--max-body",
}

// logger returns the command's log, which has names for all levels of wasi:logging, and flags in place of fields.
func (g *guest) logger(w io.Writer) *slog.Logger {
	named := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == "setting" && limitFlags[a.Value.String()] != "" {
			return slog.String("flag", limitFlags[a.Value.String()])
		}
		if a.Key != slog.LevelKey {
			return a
		}
		switch level, _ := a.Value.Any().(slog.Level); level {
		case wasi.LevelTrace:
			return slog.String(a.Key, "TRACE")
		case wasi.LevelCritical:
			return slog.String(a.Key, "CRITICAL")
		default:
			return a
		}
	}
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: g.level, ReplaceAttr: named}))
}

// logLimit returns the function that writes the limits that the guest reaches to w.
func (g *guest) logLimit(w io.Writer) func(limit, setting string) {
	logger := g.logger(w)
	return func(limit, setting string) {
		args := []any{"limit", limit}
		if setting != "" {
			args = append(args, "setting", setting)
		}
		logger.Warn("limit reached", args...)
	}
}

// log returns the function that writes the guest's wasi:logging messages to w.
func (g *guest) log(ctx context.Context, w io.Writer) func(level slog.Level, about, message string) {
	logger := g.logger(w)
	return func(level slog.Level, about, message string) {
		logger.Log(ctx, level, "guest", "context", about, "message", message)
	}
}
