package httpapi

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/manykv/manykv/kv"
)

// Who uses the cluster: the counts of keys, and the audit trail.

// top responds with what clients are doing in the buckets that this client may read.
func top(c *request) error {
	limit := cmp.Or(c.query.Get("limit"), "10")
	rows, err := strconv.Atoi(limit)
	if err != nil || rows < 1 || rows > kv.MaxTopRows {
		return fmt.Errorf("%w: limit=%.40q, want 1 to %d", kv.ErrInvalid, limit, kv.MaxTopRows)
	}
	bucket := c.query.Get("bucket")
	if bucket != "" {
		if err := kv.CheckBucketName(bucket); err != nil {
			return err
		}
		if err := c.access.Needs(kv.RoleRead, bucket); err != nil {
			return err
		}
	}
	if c.h.cfg.Top == nil {
		return fmt.Errorf("%w: this server does not count traffic", kv.ErrUnavailable)
	}
	ctx, cancel := c.context()
	defer cancel()
	t, err := c.h.cfg.Top(ctx, bucket, rows, c.mayRead)
	if err != nil {
		return err
	}
	return c.ok(t)
}

func (c *request) countKey(key string, write bool, valueBytes int) {
	c.h.cfg.CountKey(c.access.User(), c.bucket, key, write, valueBytes)
}

// countChanges counts the keys of changes that ended with err. Conflicts count, because they are typical of a hot key.
func (c *request) countChanges(changes []kv.Change, err error) {
	if err != nil && !errors.Is(err, kv.ErrConflict) {
		return
	}
	for i := range changes {
		c.countKey(changes[i].Key, changes[i].Do != kv.ChangeNothing, len(changes[i].Value))
	}
}

// audit logs the request's action, if it has one. The address is the connection's, because any client can send
// X-Forwarded-For.
func (c *request) audit(o *operation, began time.Time, err error) {
	if c.action == "" || c.h.cfg.Audit == nil {
		return
	}
	options := strings.ReplaceAll(c.query.Encode(), "&", " ")
	a := kv.Action{Time: began, Address: c.r.RemoteAddr, Interface: "http", Name: c.action, Object: c.bucket, Detail: fmt.Sprintf("%.100s", options)}
	if o.switches != nil {
		a.Object, a.Detail = describeSwitch(o.switches(c))
	}
	if c.access != nil {
		a.User = c.access.User()
	}
	// Only the class of a problem is logged. Its text may quote a malformed Authorization header, and so a secret.
	if p, ok := errors.AsType[*Problem](err); ok {
		err = cmp.Or(c.refusal, p.class())
	}
	c.h.cfg.Audit(a, err)
}
