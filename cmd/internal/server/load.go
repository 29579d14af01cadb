package server

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cmd/internal/address"
	"github.com/manykv/manykv/internal/config"
	"github.com/manykv/manykv/internal/exitcode"
)

// LookupEnv returns a variable of the environment, as os.LookupEnv does.
type LookupEnv func(name string) (value string, ok bool)

// Flags are the settings that were given as flags.
type Flags struct {
	set    *pflag.FlagSet
	file   string
	values Config
}

// AddFlags adds a flag for every setting, and --config for the file with the others.
func AddFlags(to *pflag.FlagSet) *Flags {
	f := &Flags{set: to}
	to.StringVar(&f.file, "config", "", "TOML `file` with the settings")
	for _, s := range Settings() {
		switch value := s.in(&f.values).(type) {
		case *bool:
			to.BoolVar(value, s.Flag(), false, s.Help)
		case *[]string:
			to.StringSliceVar(value, s.Flag(), nil, s.Help)
		default:
			to.Var(&config.Flag{Setting: s.Name, To: value}, s.Flag(), s.Help)
		}
	}
	return f
}

// Load merges and validates the settings in flags, environment and file, in this order of precedence.
func (f *Flags) Load(lookupEnv LookupEnv) (*Config, error) {
	file := f.file
	if named, set := lookupEnv("MANYKV_CONFIG"); set && !f.set.Changed("config") {
		if named == "" {
			return nil, exitcode.Usagef("MANYKV_CONFIG is empty; give it a value, or unset it")
		}
		file = named
	}
	c, places, err := merge(f, lookupEnv, file)
	if err != nil {
		return nil, err
	}
	if err := c.complete(); err != nil {
		return nil, err
	}
	if c.FoundedFile == "" && file != "" && !strings.HasPrefix(file, "/dev/") { // not beside /dev/null or /dev/stdin
		c.FoundedFile = file + ".founded"
	}
	if err := c.check(); err != nil {
		if wrong, ok := errors.AsType[invalidError](err); ok && places[wrong.setting] != "" {
			err = fmt.Errorf("%s: %w", places[wrong.setting], err)
		}
		return nil, exitcode.Usage(err)
	}
	c.file = file
	return c, nil
}

// merge returns the settings without validation, and where each one is in the file. f may be nil, and file empty.
func merge(f *Flags, lookupEnv LookupEnv, file string) (c *Config, places map[string]string, err error) {
	c, places = new(Config), make(map[string]string)
	if file != "" {
		from, err := config.Read(file)
		if err == nil {
			err = from.Into(c)
		}
		if err != nil {
			return nil, nil, err
		}
		for _, s := range Settings() {
			places[s.Name] = from.Where(s.Name)
		}
	}
	for _, s := range Settings() {
		if f != nil && f.set.Changed(s.Flag()) {
			reflect.ValueOf(s.in(c)).Elem().Set(reflect.ValueOf(s.in(&f.values)).Elem())
			delete(places, s.Name)
		} else if text, ok := lookupEnv(s.Variable()); ok {
			if err := config.Set(s.Name, s.in(c), text); err != nil {
				return nil, nil, exitcode.Usagef("%s=%q, %w", s.Variable(), text, err)
			}
			delete(places, s.Name)
		}
	}
	return c, places, nil
}

// complete returns an error that lists the missing required settings.
func (c *Config) complete() error {
	missing := slices.DeleteFunc(Settings(), func(s Setting) bool { return !s.Required || *s.in(c).(*string) != "" })
	if len(missing) == 0 {
		return nil
	}
	var names []string
	makers := ""
	for _, s := range missing {
		names = append(names, s.Name)
		if strings.HasSuffix(s.Name, "_file") {
			makers = "; " + filesHint
		}
	}
	return exitcode.Usagef("missing: %s; set each as a flag (--%s), in the environment (%s) or in the --config file (%s)%s",
		strings.Join(names, ", "), missing[0].Flag(), missing[0].Variable(), missing[0].Name, makers)
}

// ConfiguresNode reports whether a file has settings that only nodes have, not clients.
func ConfiguresNode(file *config.File) bool {
	return !file.Has("addrs") && slices.ContainsFunc(Settings(), func(s Setting) bool {
		switch s.Name {
		case "ca_file", "cert_file", "key_file", "carrier", "zone":
			return false
		default:
			return file.Has(s.Name)
		}
	})
}

// ClientOf returns the configuration of a client with the address and certificate of the node that file and environment
// configure. file may be empty.
func ClientOf(file string, lookupEnv LookupEnv) (client.Config, error) {
	c, _, err := merge(nil, lookupEnv, file)
	if err != nil {
		return client.Config{}, err
	}
	for _, text := range []string{c.Advertise, c.Listen} {
		if addr, err := address.Node(text); err == nil && !cluster.Wildcard(addr) {
			return c.client(addr), nil
		}
	}
	return c.client(), nil
}

// client returns the configuration of a client with the node's certificate.
func (c *Config) client(addrs ...string) client.Config {
	return client.Config{Addrs: addrs, Carrier: c.Carrier, Zone: c.Zone, CAFile: c.CAFile, CertFile: c.CertFile, KeyFile: c.KeyFile}
}
