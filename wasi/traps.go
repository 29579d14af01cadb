package wasi

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
)

// With Config.TrapUnknownImports, a guest's unknown functions are renamed before it is compiled: the i-th one becomes
// function "i" of trapModule. That module is written for the guest, since only the guest knows the functions' types.
// Providing the functions under their own names would not work for an interface that the host provides in part.

const (
	trapModule = "manykv:traps"
	// unknownName is the host's function that trapModule calls with i.
	unknownName = "unknown"
	// maxTraps limits the size of trapModule. The largest worlds have some hundred functions.
	maxTraps = 2000
)

// rewriteImports returns a core module whose import section has been replaced by rewrite.
func rewriteImports(core []byte, rewrite func(*wasmReader) []byte) ([]byte, error) {
	out := append(make([]byte, 0, len(core)), corePreamble...)
	r := wasmReader{data: core, at: preambleSize}
	err := r.sections(func(s wasmSection) error {
		body := s.body.data[s.body.at:]
		if s.id == coreImportSection {
			body = rewrite(s.body)
		}
		out = appendSection(out, s.id, body)
		return s.body.err
	})
	return out, err
}

// divertImports returns an import section whose unknown functions come from trapModule, and lists them in g.trapped.
func (g *Guest) divertImports(r *wasmReader) []byte {
	return r.renameImports(func(module, name string, kind byte) (string, string) {
		if kind != coreFunc || g.provides(module, name) != nil {
			return module, name
		}
		if len(g.trapped) == maxTraps {
			r.fail("more than %d unknown functions are imported", maxTraps)
		}
		g.trapped = append(g.trapped, Import{Module: module, Name: name, Server: ServerTrap})
		return trapModule, strconv.Itoa(len(g.trapped) - 1)
	})
}

// linkTraps creates the guest's trapModule. It has no state, so all instances share it.
func (g *Guest) linkTraps(ctx context.Context) (err error) {
	if len(g.trapped) == 0 {
		return nil
	}
	var m moduleWriter
	m.importFunc(hostModule, unknownName, m.typeOf(oneWord, nil))
	i := int32(0)
	for _, f := range g.code.ImportedFunctions() {
		if module, name, _ := f.Import(); module == trapModule {
			code := slices.Concat(appendS32([]byte{opI32Const}, i), []byte{opCall, 0, opUnreachable})
			m.export(name, coreFunc, m.define(m.typeOf(f.ParamTypes(), f.ResultTypes()), body(code)))
			i++
		}
	}
	g.traps, err = g.host.runtime.InstantiateWithConfig(ctx, m.bytes(), wazero.NewModuleConfig().WithName(""))
	return err
}

// unknownCall is the error of a guest that has called an unknown function.
type unknownCall struct{ Import }

func (u *unknownCall) Error() string {
	if u.async() {
		return fmt.Sprintf("%v; it called %.200q of %.200q", errAsync, u.Name, u.Module)
	}
	return fmt.Sprintf("the guest called %.200q of %.200q, which the host does not provide", u.Name, u.Module)
}

// serveUnknown stops a guest that has called an unknown function.
func serveUnknown(ctx context.Context, _ api.Module, stack []uint64) {
	panic(&unknownCall{instanceOf(ctx).guest.trapped[uint32(stack[0])]})
}
