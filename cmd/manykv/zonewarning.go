package main

import (
	"context"
	"log/slog"
)

// zoneWarning is a slog.Handler that prints only a client's warning about its zone. Commands report the other causes of
// warnings themselves, such as nodes that are unreachable.
type zoneWarning struct{ t *cli }

func (zoneWarning) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelWarn }
func (w zoneWarning) WithAttrs([]slog.Attr) slog.Handler             { return w }
func (w zoneWarning) WithGroup(string) slog.Handler                  { return w }

func (w zoneWarning) Handle(_ context.Context, r slog.Record) error {
	for a := range r.Attrs {
		if a.Key == "zone" {
			w.t.zoneWarned.Do(func() { w.t.Err.Printf("warning: zone %q: %s\n", a.Value.String(), r.Message) })
		}
	}
	return nil
}
