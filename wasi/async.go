package wasi

import (
	"errors"
	"regexp"
	"slices"
)

// WASI 0.3 is built on the component model's asynchronous calls, streams and futures, which the host lacks. The
// names of a core module's imports and exports show whether a guest uses them.
var (
	// wasi03 matches the start of a name from WASI 0.3, including its release candidates.
	wasi03 = regexp.MustCompile(`^(\[export\])?wasi:(cli|clocks|filesystem|http|random|sockets)/[\w-]+@0\.3\b`)
	// asyncName matches the names that tools give to asynchronous functions and to the built-ins for them.
	asyncName = regexp.MustCompile(`^\[(async|callback|task-|subtask-|waitable-|stream-|future-|context-|backpressure-)`)
)

var errAsync = errors.New("the guest uses WASI 0.3 or other asynchronous interfaces, which manykv does not support; build it for WASI 0.2, or " + otherHost)

// async reports whether an import belongs to WASI 0.3 or to another asynchronous interface.
func (i Import) async() bool {
	return wasi03.MatchString(i.Module) || asyncName.MatchString(i.Name)
}

// asyncExport reports whether a core module's function belongs to WASI 0.3 or is asynchronous.
func asyncExport(name string) bool {
	return wasi03.MatchString(name) || asyncName.MatchString(name)
}

// onlyAsync reports whether the guest has asynchronous exports, and no others that the host can call.
func (g *Guest) onlyAsync() bool {
	for name := range g.code.ExportedFunctions() {
		if asyncExport(name) {
			return !g.runnable()
		}
	}
	return false
}

// needsAsync reports whether the guest is refused for WASI 0.3 or another asynchronous interface.
func (g *Guest) needsAsync() bool {
	return g.onlyAsync() || slices.ContainsFunc(g.imports, func(i Import) bool { return i.Missing != "" && i.async() })
}

// namesAsync reports whether the name of an import or export is that of an asynchronous function.
func (m coreModule) namesAsync() (found bool) {
	m.imports(func(module, name []byte) { found = found || wasi03.Match(module) || asyncName.Match(name) })
	m.exports(func(name []byte, _ byte) { found = found || asyncExport(string(name)) })
	return found
}
