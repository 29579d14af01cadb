package values

import (
	"github.com/manykv/manykv/internal/resp"
)

// DeleteBlindly returns the blind write of Delete.
func DeleteBlindly([][]byte) BlindWrite { return BlindWrite{Kind: RemovesKeys} }

// Delete implements DEL and UNLINK.
func Delete(p []*Pair, _ [][]byte) (deleted int64, err error) {
	for _, p := range p {
		deleted += oneIf(p.Remove())
	}
	return deleted, nil
}

// CountExisting implements EXISTS and TOUCH.
func CountExisting(p []*Pair, _ [][]byte) (n int64, err error) {
	for _, p := range p {
		n += oneIf(p.exists())
	}
	return n, nil
}

// TypeOf implements TYPE.
func TypeOf(p []*Pair, _ [][]byte, out *resp.Writer) error {
	if p[0].exists() {
		out.Simple(p[0].State.Type.String())
	} else {
		out.Simple("none")
	}
	return nil
}

// MemoryUsage implements MEMORY USAGE. It counts the key and the whole value, so SAMPLES has no effect.
func MemoryUsage(p []*Pair, args [][]byte, out *resp.Writer) error {
	for options := args[3:]; len(options) > 0; options = options[2:] {
		if len(options) == 1 || Lower(options[0]) != "samples" {
			return ErrSyntax
		}
		switch n, ok := resp.ParseInteger(options[1]); {
		case !ok:
			return ErrNotInteger
		case n < 0:
			return ErrSyntax
		}
	}
	if p[0].exists() {
		out.Integer(int64(len(args[2]) + len(p[0].Item().Value)))
	} else {
		out.Null()
	}
	return nil
}

// Rename implements RENAME.
func Rename(p []*Pair, _ [][]byte, out *resp.Writer) error {
	from, to := p[0], p[1]
	if !from.exists() {
		return errNoKey
	}
	if from != to {
		to.assign(from)
		from.Remove()
	}
	out.OK()
	return nil
}

// RenameIfFree implements RENAMENX.
func RenameIfFree(p []*Pair, _ [][]byte) (int64, error) {
	from, to := p[0], p[1]
	switch {
	case !from.exists():
		return 0, errNoKey
	case to.exists():
		return 0, nil
	}
	to.assign(from)
	from.Remove()
	return 1, nil
}

// Copy implements COPY.
func Copy(p []*Pair, args [][]byte) (int64, error) {
	replaces := false
	for rest := args[3:]; len(rest) > 0; rest = rest[1:] {
		switch {
		case Lower(rest[0]) == "replace":
			replaces = true
		case Lower(rest[0]) == "db" && len(rest) > 1:
			if _, ok := resp.ParseInteger(rest[1]); !ok {
				return 0, ErrNotInteger
			}
			return 0, resp.Error("ERR COPY to another database is not possible: use GET and SET")
		default:
			return 0, ErrSyntax
		}
	}
	from, to := p[0], p[1]
	if from == to {
		return 0, resp.Error("ERR source and destination objects are the same")
	}
	done := from.exists() && (replaces || !to.exists())
	if done {
		to.assign(from)
	}
	return oneIf(done), nil
}
