//go:build linux

package testbed

import (
	"context"
	"errors"
)

// Form starts new nodes and waits until they have formed a cluster. It leaves pairs in ProbeBucket.
func Form(ctx context.Context, s Setup) (*Cluster, error) {
	c, err := Prepare(ctx, s)
	if err != nil {
		return nil, err
	}
	if err := StartNodes(c.Nodes...); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	ctx, cancel := context.WithTimeout(ctx, CatchUpTime)
	defer cancel()
	if err := c.founded(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}
