package local

import (
	"fmt"
	"slices"
	"strings"

	"github.com/manykv/manykv/cmd/internal/server"
)

const (
	ownCertificates  = "the cluster has its own certificates"
	forOtherCommands = "it selects the cluster of other commands, so unset it to use this one"
)

// withheld has the variables that nodes do not get, and why. They would override what differs between the nodes, or what
// the plan records.
var withheld = map[string]string{
	"MANYKV_DATA_DIR":         "use --dir",
	"MANYKV_LISTEN":           "use --port",
	"MANYKV_ADVERTISE":        "use --port",
	"MANYKV_BOOTSTRAP_EXPECT": "use --nodes",
	"MANYKV_SHARDS":           "use --shards",
	"MANYKV_MEMORY":           "use --memory",
	"MANYKV_HTTP":             "use --http",
	"MANYKV_API":              "use --http",
	"MANYKV_REDIS":            "use --redis",
	"MANYKV_REDIS_MULTI":      "use --redis-multi",
	"MANYKV_API_TLS":          "set api and api_tls in a node's file, such as n1.toml",
	"MANYKV_NAME":             "the nodes are called n1, n2 and so on",
	"MANYKV_PID_FILE":         "each node has its own, such as n1.pid",
	"MANYKV_JOIN":             "the nodes join each other",
	"MANYKV_STATEFUL_SET":     "the nodes are not pods",
	"MANYKV_CA_FILE":          ownCertificates,
	"MANYKV_CERT_FILE":        ownCertificates,
	"MANYKV_KEY_FILE":         ownCertificates,
	"MANYKV_GOSSIP_KEY_FILE":  ownCertificates,
	"MANYKV_CONFIG":           forOtherCommands,
	"MANYKV_ADDR":             forOtherCommands,
}

// nodeEnvironment returns the part of an environment that suits all nodes, and notes on what became of manykv's variables.
// The notes omit values, which may be secret.
func nodeEnvironment(environ []string) (passed, notes []string) {
	var applied []string
	settings := server.Settings()
	for _, variable := range environ {
		switch name, value, _ := strings.Cut(variable, "="); {
		case !strings.HasPrefix(name, "MANYKV_"):
			passed = append(passed, variable)
		case value == "": // as good as unset
		case withheld[name] != "":
			notes = append(notes, fmt.Sprintf("ignoring %s: %s", name, withheld[name]))
		case slices.ContainsFunc(settings, func(s server.Setting) bool { return s.Variable() == name }):
			passed, applied = append(passed, variable), append(applied, name)
		default:
			notes = append(notes, fmt.Sprintf("ignoring %s: nodes have no such setting; 'manykv server --help' lists their settings", name))
		}
	}
	if len(applied) > 0 {
		notes = append(notes, "all nodes use "+strings.Join(applied, ", ")+" from the environment")
	}
	return passed, notes
}
