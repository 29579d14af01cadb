package main

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func TestEveryDurationFlagAcceptsDays(t *testing.T) {
	checked := 0
	for _, cmd := range runnable(printsTo(io.Discard).root()) {
		cmd.Flags().VisitAll(func(flag *pflag.Flag) {
			if flag.Value.Type() != "duration" {
				return
			}
			checked++
			days := "7d"
			if cmd.Name() == "backup" && flag.Name == "interval" { // at most a minute
				days = "0.0005d"
			}
			if err := flag.Value.Set(days); err != nil {
				t.Errorf("%s --%s %s: %v", cmd.CommandPath(), flag.Name, days, err)
			}
		})
	}
	if checked == 0 {
		t.Error("found no duration flags")
	}
}

func TestDurationFlagsSetTheirVariables(t *testing.T) {
	cmd := new(cobra.Command)
	f := cmd.Flags()
	days := f.Duration("days", 0, "")
	seconds := f.Duration("seconds", 0, "")
	unset := f.Duration("unset", time.Minute, "")
	durationFlags(cmd)
	if err := f.Parse([]string{"--days", "1d12h", "--seconds", "1.5"}); err != nil {
		t.Fatal(err)
	}
	if *days != 36*time.Hour || *seconds != 1500*time.Millisecond || *unset != time.Minute {
		t.Errorf("got %v, %v and %v, want 36h, 1.5s and 1m", *days, *seconds, *unset)
	}
	if help := f.FlagUsages(); strings.Count(help, "default") != 1 || !strings.Contains(help, "(default 1m0s)") {
		t.Errorf("got\n%s\nwant only the default that is not 0", help)
	}
}
