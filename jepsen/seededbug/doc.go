// Package seededbug plants bugs in test builds of manykv, to prove that the tests detect them.
// Each is a plausible mistake, or one made in another system. Production code knows nothing of
// them: they are patches, which reach the compiler through `go build -overlay`.
//
// A build for each bug would take a minute, so one build has them all. Every patched package gets
// the variable mutant, which holds the environment variable MANYKV_MUTANT. A patch must change
// behaviour only if that is its name.
//
// # Patches
//
// The file patches/NAME.patch has a description, fields that say what detects the bug, and a diff:
//
//	A retried entry is applied again.
//
//	Faults: kill a leader, pause a leader
//	Checks: counters, registers
//
//	--- fsm/internal/apply/write.go
//	@@
//	+	case entry < next && mutant == "no-dedupe":
//	+		s.calls[at].next = entry
//	 	case entry < next:
//
// A bug has the field Test, for `make sim-mutants`, or Checks, for `make jepsen-mutants`, or both.
// [Bug] describes all fields. To continue a list on another line, repeat its field.
//
// Hunks have no line numbers. Their context and removed lines must occur exactly once in the
// unpatched file, apart from indentation. So patches are independent of each other, except that no
// two may remove the same line. "+++ PATH" adds a file, for helpers and their imports.
//
// If you change or move a line that a patch quotes, `go test ./jepsen/seededbug` names the patch.
// Make the same change there, and check that the bug is still detected.
//
// # Trying a bug with any test
//
//	make mutants
//	MANYKV_MUTANT=no-dedupe go test -count=1 -overlay bin/mutants/overlay.json ./fsm
package seededbug
