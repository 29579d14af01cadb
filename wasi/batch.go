package wasi

import (
	"context"
	"fmt"

	"github.com/manykv/manykv/kv"
)

// The functions of the interface batch. Each makes one call of the bucket.

// getMany returns a list<option<tuple<string, list<u8>>>>, or for Spin a list<tuple<string, option<list<u8>>>>.
func getMany(c *call) error {
	g := c.grant()
	keys, err := c.keyList(1)
	if err != nil {
		return err
	}
	pairs, err := g.Bucket.GetMany(c.ctx, keys)
	if err != nil {
		return err
	}
	if len(pairs) != len(keys) {
		return fmt.Errorf("the store answered %d keys with %d elements", len(keys), len(pairs))
	}
	if err := checkAnswer(pairs, c.limits().AnswerBytes); err != nil {
		return err
	}
	from, forSpin := c.answer.list(4, len(keys), foundBytes), c.function.of(spin)
	for i, p := range pairs {
		switch at := from + i*foundBytes; {
		case forSpin:
			c.answer.text(at, keys[i])
			if p != nil {
				c.answer.some(at+8, p.Value)
			}
		case p != nil:
			c.answer.byte(at, 1)
			c.answer.text(at+4, keys[i])
			c.answer.data(at+12, p.Value)
		}
	}
	return nil
}

// checkAnswer limits the values for a guest. A client may count a repeated key once, but the guest gets a copy for each time.
func checkAnswer(pairs []*kv.Pair, maxBytes int) error {
	size := 0
	for _, p := range pairs {
		if p == nil {
			continue
		}
		size += len(p.Value)
		if size > maxBytes {
			return fmt.Errorf("%w: the values of %d keys are over %d bytes", kv.ErrTooLarge, len(pairs), maxBytes)
		}
	}
	return nil
}

func setMany(c *call) error { return writeMany(c, (*call).pairList, Bucket.SetMany) }

func deleteMany(c *call) error { return writeMany(c, (*call).keyList, Bucket.DeleteMany) }

// writeMany lifts the list in the second and third argument, and writes it.
func writeMany[T any](c *call, lift func(*call, int) ([]T, error), write func(Bucket, context.Context, []T) error) error {
	g := c.grant()
	all, err := lift(c, 1)
	switch {
	case g.ReadOnly:
		return errReadOnly
	case err != nil:
		return err
	}
	return write(g.Bucket, c.ctx, all)
}
