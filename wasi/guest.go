package wasi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
)

// Guest is a compiled program. It is safe for concurrent use, and valid until it or its
// host is closed.
type Guest struct {
	host     *Host
	code     wazero.CompiledModule
	dialects []dialect // dialects that it imports
	newer    dialect   // the dialect that it calls 0.2.0-draft2: draft2 or spin
	imports  []Import
	broken   bool                 // an import is not a function, or has the wrong type
	trapped  []Import             // unknown functions: see traps.go
	traps    api.Module           // provides them; nil if there are none
	types    map[string]signature // types of a component's exports; nil: it is a core module
	system   bool                 // it imports WASI 0.2
	inGo     bool                 // it is written in Go
	entry    entryPoints
	// instances are the interfaces that a component exports.
	instances []string
	// abortsOnWriteErrors is set for JavaScript components: see discard.go.
	abortsOnWriteErrors bool
}

// preview1 is the name under which modules import WASI preview 1.
const preview1 = "wasi_snapshot_preview1"

// Compile compiles a binary: a core module or a component (see doc.go). It takes
// milliseconds to seconds, depending on the binary's size.
//
// It returns an *ImportError if the host cannot satisfy an import.
func (h *Host) Compile(ctx context.Context, binary []byte) (*Guest, error) {
	g, err := h.load(ctx, binary)
	if err != nil {
		return nil, err
	}
	g.abortsOnWriteErrors = abortsOnWriteErrors(binary)
	if err := g.prepare(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("wasi: %w", err), g.Close(ctx))
	}
	return g, nil
}

// prepare checks the guest and builds the modules that its instances share.
func (g *Guest) prepare(ctx context.Context) error {
	if err := g.check(); err != nil {
		return err
	}
	if err := g.linkSystem(ctx); err != nil {
		return err
	}
	return g.linkTraps(ctx)
}

// Close frees the compiled code. All instances must be closed.
func (g *Guest) Close(ctx context.Context) error {
	if g.traps != nil {
		return errors.Join(g.code.Close(ctx), g.traps.Close(ctx))
	}
	return g.code.Close(ctx)
}

// check returns an error if the guest cannot run. Answers of wasi:keyvalue need its memory and its cabi_realloc.
func (g *Guest) check() error {
	if err := g.importError(); err != nil {
		return err
	}
	if g.onlyAsync() {
		return errAsync
	}
	if len(g.dialects) == 0 {
		return nil
	}
	if len(g.code.ExportedMemories()) == 0 {
		return errors.New(`the guest exports no memory: what it imports of wasi:keyvalue needs one, as "memory"`)
	}
	return g.checkRealloc()
}

// checkRealloc returns an error unless the guest exports cabi_realloc.
func (g *Guest) checkRealloc() error {
	f := g.code.ExportedFunctions()[reallocName]
	if f == nil {
		return fmt.Errorf("the guest exports no %s%s: it is how the host allocates memory for answers", reallocName, coreType(reallocParams, oneWord))
	}
	if !slices.Equal(f.ParamTypes(), reallocParams) || !slices.Equal(f.ResultTypes(), oneWord) {
		return fmt.Errorf("the guest's %s is %s, want %s", reallocName, coreType(f.ParamTypes(), f.ResultTypes()), coreType(reallocParams, oneWord))
	}
	return nil
}

// coreType formats a signature: "(i32, i64) -> i32".
func coreType(params, results []api.ValueType) string {
	names := func(types []api.ValueType) string {
		var all []string
		for _, t := range types {
			all = append(all, api.ValueTypeName(t))
		}
		return strings.Join(all, ", ")
	}
	s := "(" + names(params) + ")"
	if len(results) > 0 {
		s += " -> " + names(results)
	}
	return s
}

// reserved reports whether a name has a special meaning between guest and host.
func reserved(name string) bool {
	return name == startName || name == initializeName || name == reallocName || name == beginName || strings.HasPrefix(name, postReturn)
}
