package preview2

import (
	"cmp"
	"embed"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"sync"

	"github.com/tetratelabs/wazero/api"

	"github.com/manykv/manykv/wasi/internal/canon"
	"github.com/manykv/manykv/wasi/internal/wit"
)

// Declarations has the WIT of the interfaces, in the directory wit.
//
//go:embed wit/*.wit
var Declarations embed.FS

// table holds Go functions by interface and name.
type table map[string]map[string]any

// tables has all functions that guests can import.
var tables = []table{cliFunctions, clockFunctions, filesystemFunctions, httpFunctions, ioFunctions, proposalFunctions, randomFunctions, socketFunctions}

// Function is a function of WASI 0.2.
type Function struct {
	Interface, Name string
	Params, Results []api.ValueType // in a core module
	bound           *canon.Function
	drops           *wit.Type // the resource whose handle it drops; nil: none
}

// version matches the name under which components import an interface. All releases of WASI 0.2 are compatible.
var version = regexp.MustCompile(`^(wasi:[a-z-]+/[a-z-]+)@0\.2\.\d+$`)

// Interface returns the name of an interface without its version, or "" if the module is not a supported
// interface.
func Interface(module string) string {
	if iface, ok := proposals[module]; ok {
		return iface
	}
	m := version.FindStringSubmatch(module)
	if len(m) == 0 || proposalFunctions[m[1]] != nil || functions()[m[1]] == nil {
		return ""
	}
	return m[1]
}

// Find returns the function for an import, or nil if there is none.
func Find(module, name string) *Function {
	iface := Interface(module)
	if iface == "" {
		return nil // avoids binding all functions for guests that don't need them
	}
	return functions()[iface][name]
}

// Functions returns the functions of an interface, sorted by name.
func Functions(iface string) []*Function {
	return slices.SortedFunc(maps.Values(functions()[iface]), func(a, b *Function) int { return cmp.Compare(a.Name, b.Name) })
}

// functions reads the declarations and binds the tables to them, once.
var functions = sync.OnceValue(func() map[string]map[string]*Function {
	all, err := bind()
	if err != nil {
		panic(err) // only a bug, which TestFunctions finds
	}
	return all
})

func bind() (map[string]map[string]*Function, error) {
	declared, err := declared()
	if err != nil {
		return nil, err
	}
	all := make(map[string]map[string]*Function)
	for _, t := range tables {
		for iface, calls := range t {
			all[iface] = make(map[string]*Function)
			for name, f := range declared.Functions[iface] {
				bound, err := canon.Bind(f, calls[name], reflect.TypeFor[*System](), failure)
				if err != nil {
					return nil, err
				}
				params, results := f.Core()
				all[iface][name] = &Function{iface, name, params, results, bound, f.Drops}
			}
			for name := range calls {
				if declared.Functions[iface][name] == nil {
					return nil, fmt.Errorf("%s has no function %s", iface, name)
				}
			}
		}
	}
	return all, nil
}

// declared reads the declarations.
func declared() (*wit.Package, error) {
	files, err := Declarations.ReadDir("wit")
	if err != nil {
		return nil, err
	}
	var texts []string
	for _, f := range files {
		b, err := Declarations.ReadFile("wit/" + f.Name())
		if err != nil {
			return nil, err
		}
		texts = append(texts, string(b))
	}
	return wit.Read(texts...)
}

// failures convert errors to the error type that a function declares.
var failures = map[string]func(error) any{
	"fermyon:spin/variables error":     variableFailure,
	"wasi:config/store error":          configFailure,
	"wasi:filesystem/types error-code": fileFailure,
	"wasi:http/types error-code":       httpFailure,
	"wasi:http/types header-error":     fieldFailure,
	"wasi:io/streams stream-error":     streamFailure,
	"wasi:sockets/network error-code":  func(error) any { return accessDenied },
}

func failure(t *wit.Type, err error) any { return failures[t.Interface+" "+t.Name](err) }
