package wasi

import (
	"context"
	"regexp"
	"slices"
	"strings"
)

// Functions that a guest exports as part of an interface.
var (
	cliRun          = regexp.MustCompile(`^wasi:cli/run@0\.2\.\d+#run$`)
	httpHandler     = regexp.MustCompile(`^wasi:http/incoming-handler@0\.2\.\d+#handle$`)
	watcherOnSet    = regexp.MustCompile(`^wasi:keyvalue/watcher@0\.2\.0-draft2?#on-set$`)
	watcherOnDelete = regexp.MustCompile(`^wasi:keyvalue/watcher@0\.2\.0-draft2?#on-delete$`)
)

// entryPoints are the names of the core module's functions that the host calls; "" if the guest lacks one.
type entryPoints struct {
	program, handleHTTP, onSet, onDelete string
}

// findEntryPoints searches the exports once, so that no request or change has to.
func (g *Guest) findEntryPoints() entryPoints {
	e := entryPoints{
		program:    g.exported(cliRun),
		handleHTTP: g.exported(httpHandler),
		onSet:      g.exported(watcherOnSet),
		onDelete:   g.exported(watcherOnDelete),
	}
	if g.code.ExportedFunctions()[startName] != nil {
		e.program = startName
	}
	return e
}

// exported returns the name of the core module's function for a function of an interface, or "" if there is none. The
// core module may also have functions that the component does not export.
func (g *Guest) exported(function *regexp.Regexp) string {
	for name := range g.code.ExportedFunctions() {
		if !function.MatchString(name) {
			continue
		}
		_, method, _ := strings.Cut(name, "#")
		if g.types == nil || slices.ContainsFunc(g.instances, func(i string) bool { return function.MatchString(i + "#" + method) }) {
			return name
		}
	}
	return ""
}

// callExport calls an exported function as the canonical ABI prescribes. It passes the results to lift, if that is not
// nil, and then to the function's post-return function. Guests free their results there, and JavaScript's engine
// aborts at the next call if it is left out, even for a function without results.
func (in *Instance) callExport(ctx context.Context, name string, lift func(results []uint64) error, params ...uint64) error {
	results, err := in.run(ctx, in.module.ExportedFunction(name), params...)
	if err != nil {
		return err
	}
	if lift != nil {
		err = lift(results)
	}
	if post := in.module.ExportedFunction(postReturn + name); post != nil && err == nil {
		_, err = in.run(ctx, post, results...)
	}
	if err != nil {
		in.broken.Store(true) // the guest is in the middle of a call
	}
	return err
}
