package httpapi

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/manykv/manykv/coordinator/calllog"
	"github.com/manykv/manykv/gateway/guard"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/kv"
)

// Config configures a Handler. The zero value of a field means its documented default.
type Config struct {
	// Store holds the pairs. Required.
	Store Store
	// Authenticate returns the access of the user with a secret, or kv.ErrAccessDenied if there is no such user. nil:
	// there are no users, and every client has full access.
	Authenticate func(ctx context.Context, secret string) (Access, error)
	// Certified returns the access of the user named in a client's certificate. nil: certificates are ignored.
	Certified func(state *tls.ConnectionState) (Access, error)
	// Anonymous is the access of unauthenticated clients: everything while there are no users, nothing afterwards.
	// Required with Authenticate.
	Anonymous Access
	// Open serves clients on other machines even without users.
	Open bool
	// OpenSetting and HostsSetting are the names of Open and Hosts in errors; default "api_open" and "api_hosts".
	OpenSetting, HostsSetting string
	// Hosts are the host names that URLs may use for this server while there are no users, in addition to localhost
	// and IP addresses: "kv.example.com", or "*.example.com" for all its subdomains.
	Hosts []string
	// Intake makes requests wait, or refuses them, while the node is overloaded; nil: all begin at once.
	Intake guard.Intake
	// Requests is the maximum number of concurrent requests; default 4096. Watches is how many of them may be watches;
	// default 256.
	Requests, Watches int64
	// RequestBytes limits the memory for bodies that are being received, of all clients together. Requests beyond it
	// are refused, but a single batch of the largest size always fits. 0: 128 MiB.
	RequestBytes int64
	// Answers limits the memory for values that are being sent to clients. Its MaxBytes must allow for at least one
	// response of the largest size in Limits. Reads wait for memory, and fail if there is none in time. Gateways can
	// share the budget. nil: as much as RequestBytes.
	Answers *memory.Budget
	// Timeout limits each call of the store; default 10 s, enough for an election and the retries after it.
	Timeout time.Duration
	// Limits are the maximum sizes of keys, values and batches; see kv.Limits for the defaults.
	Limits kv.Limits
	// Top returns what clients are doing in the buckets for which mayRead returns true, or in one of them. nil: the
	// route responds with 503.
	Top func(ctx context.Context, bucket string, rows int, mayRead func(bucket string) bool) (kv.Top, error)
	// Calls logs slow and refused calls; may be nil.
	Calls *calllog.Log
	// CountKey is called for each key that a client has read or written; may be nil.
	CountKey func(user, bucket, key string, write bool, valueBytes int)
	// Audit is called for each attempt to create, change, replace, rename or delete a bucket; may be nil.
	Audit func(a kv.Action, err error)
	// Version is the version of manykv in the OpenAPI document.
	Version string
	// Logger receives the handler's messages; nil: nothing is logged.
	Logger *slog.Logger
}

// Access is what a client may do. It is checked before each call of the store, because it may change at any time.
type Access interface {
	// May reports whether the client has a role for a bucket, or for all buckets if given kv.AllBuckets.
	May(role kv.Role, bucket string) bool
	// Needs returns an error unless the client has a role for a bucket, or kv.ErrUnavailable if that is not known yet.
	Needs(role kv.Role, bucket string) error
	// User returns the name of the client's user or certificate, or "" if it has not authenticated.
	User() string
}

func (c Config) withDefaults() (Config, error) {
	c.Requests = cmp.Or(c.Requests, 4096)
	c.Watches = cmp.Or(c.Watches, 256)
	c.RequestBytes = cmp.Or(c.RequestBytes, 128<<20)
	c.Timeout = cmp.Or(c.Timeout, 10*time.Second)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.CountKey == nil {
		c.CountKey = func(string, string, string, bool, int) {}
	}
	if c.Authenticate != nil && c.Anonymous == nil {
		return c, errors.New("open HTTP API: got Authenticate without Anonymous, want both or none")
	}
	for _, host := range c.Hosts {
		if err := CheckHost(host); err != nil {
			return c, err
		}
	}
	c.Limits = c.Limits.WithDefaults()
	return c, c.Limits.Validate()
}

// CheckHost returns an error if a name is invalid in Config.Hosts.
func CheckHost(name string) error {
	host := strings.TrimPrefix(name, "*.")
	if host == "" || strings.ContainsAny(host, "*:/ ") {
		return fmt.Errorf("%w host %q, want a name without scheme and port, such as kv.example.com or *.example.com", kv.ErrInvalid, name)
	}
	return nil
}
