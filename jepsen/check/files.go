package check

import (
	"bufio"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// Names of the files with operations, in the folder of a run.
const (
	HistoryFile = "history.jsonl.gz"
	BrokenFile  = "broken.jsonl"
)

// WriteHistory writes operations to a file, as compressed lines of JSON.
func WriteHistory(path string, operations []Operation) error {
	return writeFile(path, func(w io.Writer) error {
		z, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // fails only for an invalid level
		return errors.Join(writeLines(z, operations), z.Close())
	})
}

// ReadHistory reads a history that WriteHistory wrote.
func ReadHistory(path string) (_ []Operation, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	z, err := gzip.NewReader(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return readLines(z)
}

// SaveBroken writes the operations on broken keys into a folder, if there are any,
// and porcupine's pictures of the first, whose files it returns.
func SaveBroken(dir string, operations []Operation, keys []string) (pictures []string, err error) {
	if len(keys) > 0 {
		err = WritePlain(filepath.Join(dir, BrokenFile), ofKeys(operations, keys))
	}
	for _, key := range firstFew(keys) { // a broken run may break every key
		name := key + ".html"
		err = errors.Join(err, visualize(operations, key, filepath.Join(dir, name)))
		pictures = append(pictures, name)
	}
	return pictures, err
}

// WritePlain writes operations to a file, as plain lines of JSON.
func WritePlain(path string, operations []Operation) error {
	return writeFile(path, func(w io.Writer) error { return writeLines(w, operations) })
}

// writeFile creates a file with the content that write produces.
func writeFile(path string, write func(w io.Writer) error) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

// writeLines writes operations as lines of JSON.
func writeLines(w io.Writer, operations []Operation) error {
	buffered := bufio.NewWriter(w)
	lines := json.NewEncoder(buffered)
	for i := range operations {
		if err := lines.Encode(&operations[i]); err != nil {
			return fmt.Errorf("history: operation %d of %d: %w", i, len(operations), err)
		}
	}
	return buffered.Flush()
}

// readLines reads what writeLines wrote.
func readLines(r io.Reader) ([]Operation, error) {
	var operations []Operation
	for lines := json.NewDecoder(bufio.NewReader(r)); ; {
		var op Operation
		switch err := lines.Decode(&op); {
		case errors.Is(err, io.EOF):
			return operations, nil
		case err != nil:
			return nil, fmt.Errorf("history: operation %d: %w", len(operations), err)
		}
		operations = append(operations, op)
	}
}
