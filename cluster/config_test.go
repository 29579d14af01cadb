package cluster

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/kv"
)

func TestConfigErrors(t *testing.T) {
	good := Config{DataDir: "d", Listen: "127.0.0.1:7400"}
	for _, c := range []struct {
		edit func(*Config)
		want string // "": valid
	}{
		{func(*Config) {}, ""},
		{func(c *Config) { c.DataDir = "" }, "no data directory"},
		{func(c *Config) { c.Listen = "nonsense" }, "want host:port"},
		{func(c *Config) { c.Listen = "" }, "an advertise address"},
		{func(c *Config) { c.Listen = ":7400" }, "an advertise address"},
		{func(c *Config) { c.Listen, c.Advertise = ":7400", "pod-1:7400" }, ""},
		{func(c *Config) { c.Advertise = "nonsense" }, "want host:port"},
		{func(c *Config) { c.Advertise = "0.0.0.0:7400" }, "no host that others could use"},
		{func(c *Config) { c.Advertise = "[::]:7400" }, "no host that others could use"},
		{func(c *Config) { c.Advertise = "fd00::5:7400" }, "write [fd00::5]:7400"},
		{func(c *Config) { c.Advertise = "fd00::5" }, ""},
		{func(c *Config) { c.Join = []string{"x"} }, "to join"},
		{func(c *Config) { c.BootstrapExpect = 3 }, "no address to join"},
		{func(c *Config) { c.BootstrapExpect = 1 }, ""},
		{func(c *Config) { c.BootstrapExpect = 129 }, "0 to 128"},
		{func(c *Config) { c.Shards = 257 }, "Shards 257, want 0 to 256"},
		{func(c *Config) { c.Zone = "eu 1" }, "want letters, digits"},
		{func(c *Config) { c.LogStore = "tape" }, "want wal or boltdb"},
		{func(c *Config) { c.Carrier = "pigeon" }, "want auto, tcp or quic"},
		{func(c *Config) { c.Limits.ValueBytes = kv.MaxValueBytes + 1 }, "value bytes"},
	} {
		cfg := good
		c.edit(&cfg)
		_, err := cfg.withDefaults()
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v, want %q", cfg, err, c.want)
		}
	}
}
