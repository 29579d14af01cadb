package values

import (
	"github.com/manykv/manykv/internal/resp"
)

// ErrCursor refuses a cursor that is not a number.
const ErrCursor = resp.Error("ERR invalid cursor")

// defaultScan is the default of COUNT.
const defaultScan = 10

// maxScan is the maximum number of keys in a page of SCAN, whatever COUNT says. The last page may have more.
const maxScan = 10_000

// ScanOptions has the options of SCAN and HSCAN.
type ScanOptions struct {
	Pattern  []byte // nil: any
	Count    int
	Type     []byte // SCAN's TYPE option; nil: any
	noValues bool   // HSCAN's NOVALUES option
}

// ParseScan parses the options of a command, which is "scan" or "hscan".
func ParseScan(args [][]byte, command string) (o ScanOptions, err error) {
	o.Count = defaultScan
	for len(args) > 0 {
		word := Lower(args[0])
		if word == "novalues" && command == "hscan" {
			o.noValues, args = true, args[1:]
			continue
		}
		if len(args) == 1 {
			return o, ErrSyntax
		}
		switch word {
		case "count":
			n, ok := resp.ParseInteger(args[1])
			if !ok {
				return o, ErrNotInteger
			}
			if n < 1 {
				return o, ErrSyntax
			}
			o.Count = int(min(n, maxScan))
		case "match":
			o.Pattern = args[1]
		case "type":
			o.Type = args[1]
			if command != "scan" {
				return o, ErrSyntax
			}
		default:
			return o, ErrSyntax
		}
		args = args[2:]
	}
	return o, nil
}
