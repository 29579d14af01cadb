//go:build mutants

package seededbug

import (
	"fmt"
	"os"
)

// Enabled reports whether defects can be enabled in this build.
const Enabled = true

// variable is the environment variable that names the enabled defect.
const variable = "MANYKV_MUTANT"

var on = named(Name(os.Getenv(variable)))

func named(name Name) Name {
	_, known := All[name]
	if _, simulated := Simulated[name]; name != "" && !known && !simulated {
		panic(fmt.Sprintf("seededbug: %s=%q, which is none", variable, name))
	}
	return name
}

// On reports whether a defect is enabled.
func On(name Name) bool { return name == on }
