package terminal

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/manykv/manykv/internal/exitcode"
)

// ErrDeclined is returned if the user did not type the word.
var ErrDeclined = errors.New("not confirmed: nothing was changed")

// Confirm prints what will happen and asks the user to type a word. Without a
// terminal, its error says how to confirm in advance.
func (t *Terminal) Confirm(ctx context.Context, what, word string) error {
	if !t.CanAsk {
		return exitcode.Usagef("%s Without a terminal to confirm on, --yes is required", what)
	}
	// A whole line, or `kubectl logs` and `attach` would not show it.
	prompt := fmt.Sprintf("Type %s to confirm, or anything else to cancel:\n", word)
	t.Err.Printf("%s\n%s", what, prompt)
	answer := make(chan error, 1)
	go func() { // outlives an interrupt: reads from a terminal cannot be cancelled
		in := bufio.NewReader(t.In)
		line, err := in.ReadString('\n')
		for err == nil && strings.TrimSpace(line) == "" { // people press Enter to see a prompt
			t.Err.Printf("%s", prompt)
			line, err = in.ReadString('\n')
		}
		complete := err == nil || err == io.EOF // a wrapped io.EOF reports a broken source
		switch {
		case strings.TrimSpace(line) == word && complete:
			answer <- nil
		case err != nil:
			answer <- fmt.Errorf("%w (%w)", ErrDeclined, err)
		default:
			answer <- ErrDeclined
		}
	}()
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w (%w)", ErrDeclined, context.Cause(ctx))
	}
}
