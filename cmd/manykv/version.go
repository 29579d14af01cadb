package main

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/internal/terminal"
)

func versionCommand(t *terminal.Terminal) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version, the Go version and the platform",
		Run: func(*cobra.Command, []string) {
			t.Out.Printf("%s\n", describeBuild(buildInfo()))
		},
	}
}

// release is the version of a package or image, set by the linker flag -X, because the
// version that Go records depends on the clone it builds in.
var release string

// buildInfo returns what the Go toolchain recorded, with the version replaced by release
// if set. It may be nil.
func buildInfo() *debug.BuildInfo {
	info, ok := debug.ReadBuildInfo()
	if ok && release != "" {
		info.Main.Version = release
	}
	return info
}

// version returns the version of the release or of the module.
func version() string { return versionOf(buildInfo()) }

// versionOf returns "(devel)" if no version was recorded; info may be nil.
func versionOf(info *debug.BuildInfo) string {
	if info == nil || info.Main.Version == "" {
		return "(devel)"
	}
	return info.Main.Version
}

// describeBuild returns the line with which bug reports should begin.
func describeBuild(info *debug.BuildInfo) string {
	commit := ""
	if info != nil {
		stamped := make(map[string]string)
		for _, s := range info.Settings {
			stamped[s.Key] = s.Value
		}
		if revision := stamped["vcs.revision"]; revision != "" {
			commit = " (commit " + revision
			if stamped["vcs.modified"] == "true" {
				commit += ", modified"
			}
			commit += ")"
		}
	}
	return fmt.Sprintf("manykv %s%s %s %s/%s", versionOf(info), commit, runtime.Version(), runtime.GOOS, runtime.GOARCH)
}
