package httpapi

import (
	"strings"
	"time"
)

// Receiving returns the bytes reserved for bodies that are being received.
func (h *Handler) Receiving() int64 { return h.receiving.Used() }

// SetBodyTime sets how long a client may take to send a small body.
func (h *Handler) SetBodyTime(d time.Duration) { h.bodyTime = d }

// Operations returns the method and a path of all operations that are not public.
func Operations() (all []string) {
	for path, byMethod := range table {
		for method, o := range byMethod {
			if !o.public {
				all = append(all, method+" "+strings.NewReplacer("{bucket}", "none", "{key}", "k").Replace(path))
			}
		}
	}
	return all
}

// Headers returns the names of the headers in the table of an operation, given as by Operations.
func Headers(operation string) (names []string) {
	method, path, _ := strings.Cut(operation, " ")
	at, _ := locate(path)
	for _, p := range table[at.path][method].params {
		if p.header {
			names = append(names, p.name)
		}
	}
	return names
}
