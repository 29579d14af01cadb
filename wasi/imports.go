package wasi

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/tetratelabs/wazero/api"

	"github.com/manykv/manykv/wasi/internal/preview2"
)

// Import is an import of a guest: a function, or something unsupported.
type Import struct {
	Module, Name string
	Missing      string // why the host cannot satisfy it; "" if it can
	Server       string // who serves it: "store", "WASI preview 1", "WASI 0.2" or ServerTrap
}

// Who serves an import.
const (
	serverStore    = "store" // wasi:keyvalue, and Spin's key-value
	serverPreview1 = "WASI preview 1"
	serverPreview2 = "WASI 0.2"
	// ServerTrap marks an unknown function that Config.TrapUnknownImports has replaced.
	ServerTrap = "trap"
)

// provided is a function of the host.
type provided struct {
	server          string
	params, results []api.ValueType
	dialect         dialect // for serverStore
}

// provides returns the host's function for an import, or nil if there is none.
func (g *Guest) provides(module, name string) *provided {
	if module == preview1 {
		if f := g.host.preview1.ExportedFunctionDefinitions()[name]; f != nil {
			return &provided{server: serverPreview1, params: f.ParamTypes(), results: f.ResultTypes()}
		}
	} else if f := preview2.Find(module, name); f != nil {
		return &provided{server: serverPreview2, params: f.Params, results: f.Results}
	} else if f, d := imported(module, name, g.newer); f != nil {
		return &provided{server: serverStore, params: f.params(), dialect: d}
	}
	return nil
}

// resolve lists the guest's imports and the dialects among them. foreign are the imports that are not functions.
func (g *Guest) resolve(foreign []Import) {
	trapped := g.trapped
	for _, f := range g.code.ImportedFunctions() {
		module, name, _ := f.Import()
		i := Import{Module: module, Name: name}
		switch p := g.provides(module, name); {
		case module == trapModule && len(trapped) > 0:
			i, trapped = trapped[0], trapped[1:]
		case p == nil:
			i.Missing = fmt.Sprintf("%.200q of %.200q", name, module)
		case !slices.Equal(f.ParamTypes(), p.params) || !slices.Equal(f.ResultTypes(), p.results):
			i.Missing = fmt.Sprintf("%q of %q as %.200s, it is %s", name, module, coreType(f.ParamTypes(), f.ResultTypes()), coreType(p.params, p.results))
			g.broken = true
		default:
			i.Server = p.server
			if p.server == serverStore && !slices.Contains(g.dialects, p.dialect) {
				g.dialects = append(g.dialects, p.dialect)
			}
		}
		g.imports = append(g.imports, i)
	}
	for _, i := range foreign {
		i.Missing = fmt.Sprintf("%.200q of %.200q (%s)", i.Name, i.Module, i.Missing)
		g.imports, g.broken = append(g.imports, i), true
	}
}

// ImportError lists the imports of a guest that cannot be satisfied.
type ImportError struct {
	// Imports describes each of them.
	Imports []string
	// Interfaces has one entry for each interface or module: the name of an unknown interface, otherwise a description
	// of its first missing import.
	Interfaces []string
	// Unknown is set if all of them are unknown functions, which Config.TrapUnknownImports allows.
	Unknown bool
	// Async is set if the guest uses WASI 0.3 or another asynchronous interface, which the host does not support.
	Async bool
}

func (e *ImportError) Error() string {
	if e.Async {
		return errAsync.Error() // its imports are mostly built-ins that mean nothing to users
	}
	const maxShown = 100 // more interfaces than real guests import
	shown, more := e.Interfaces, ""
	if len(shown) > maxShown {
		shown, more = shown[:maxShown], fmt.Sprintf(" and %d more", len(shown)-maxShown)
	}
	return fmt.Sprintf("the guest has unsupported imports: %s%s; the host provides wasi:keyvalue %v and %v, %s, fermyon:spin/variables@2.0.0, wasi:logging, wasi:config, WASI 0.2 and WASI preview 1; "+
		"if the guest needs more, %s", strings.Join(shown, ", "), more, draft, draft2, spinModule, otherHost)
}

// interfaceName matches the name of an interface, which is safe to print without quotes.
var interfaceName = regexp.MustCompile(`^[\w-]{1,60}:[\w-]{1,60}/[\w-]{1,60}(@[\w.+-]{1,60})?$`)

// importError returns an error if an import cannot be satisfied.
func (g *Guest) importError() error {
	e := &ImportError{Unknown: !g.broken}
	var first []Import // the first import of each module
	count := make(map[string]int)
	for _, i := range g.imports {
		if i.Missing == "" {
			continue
		}
		e.Imports = append(e.Imports, i.Missing)
		count[i.Module]++
		if count[i.Module] == 1 {
			first = append(first, i)
		}
	}
	for _, i := range first {
		text := i.Missing
		if interfaceName.MatchString(i.Module) && !knownInterface(i.Module) {
			text = i.Module
		} else if n := count[i.Module]; n > 1 {
			text += fmt.Sprintf(" (and %d more)", n-1)
		}
		e.Interfaces = append(e.Interfaces, text)
	}
	if e.Imports == nil {
		return nil
	}
	e.Async = g.needsAsync()
	return e
}

// knownInterface reports whether the host provides an interface, though perhaps not every function of it.
func knownInterface(module string) bool {
	for d := range dialect(dialects) {
		if slices.Contains(d.modules(), module) {
			return true
		}
	}
	return preview2.Interface(module) != ""
}
