package ordinal

import "fmt"

// Wrap adds the position of the element at an index to its error, as in "pair 2 of 3". A single element needs none.
func Wrap(err error, noun string, index, length int) error {
	if length == 1 {
		return err
	}
	return fmt.Errorf("%s %d of %d: %w", noun, index+1, length, err)
}
