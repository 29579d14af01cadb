package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/address"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/transport/pki"
)

func certCommand(t *terminal.Terminal) *cobra.Command {
	return parentCommand("cert", "Create, list and renew the certificates of a cluster", certCACommand(t), certNodeCommand(t),
		certClientCommand(t), certRenewCommand(t), certListCommand(t), certGossipKeyCommand(t))
}

// certDir adds the flag for the CA's directory to cmd.
func certDir(cmd *cobra.Command, dir *string) *cobra.Command {
	cmd.Flags().StringVar(dir, "dir", "certs", "directory of the CA and the certificates")
	return cmd
}

// signing holds the flags of commands that need the CA's key.
type signing struct{ pki.CAFiles }

func (s *signing) flags(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringVar(&s.Cert, "ca-cert", "", "CA certificate; the CA may come from another tool (default ca.crt in --dir)")
	cmd.Flags().StringVar(&s.Key, "ca-key", "", "private key of the CA (default ca.key in --dir)")
	return certDir(cmd, &s.Dir)
}

// clusterFlag adds --cluster, for commands that create certificates without an old one.
func (s *signing) clusterFlag(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.Cluster, "cluster", "", "name of the cluster, for a CA from another tool: 1 to 63 characters of a-z, 0-9 and -")
}

// open reads the CA. If there is none, the error says how to create it. It warns if the CA expires soon.
func (s *signing) open(t *terminal.Terminal) (*pki.CA, error) {
	if s.Cert == "" {
		if _, err := os.Stat(filepath.Join(s.Dir, "ca.crt")); errors.Is(err, fs.ErrNotExist) {
			ofUp := filepath.Join(defaultDir, "certs")
			if _, err := os.Stat(filepath.Join(ofUp, "ca.crt")); err == nil {
				return nil, fmt.Errorf("no CA in %s; the CA of 'manykv up' is in %s: use --dir %[2]s", s.Dir, ofUp)
			}
			return nil, fmt.Errorf("no CA in %[1]s: run 'manykv cert ca --dir %[1]s --cluster NAME' first", s.Dir)
		}
	}
	ca, err := pki.OpenCA(s.CAFiles)
	switch {
	case errors.Is(err, fs.ErrNotExist) && s.Key == "":
		return nil, fmt.Errorf("%w; use --ca-key to give the CA's key", err)
	case err != nil:
		return nil, err
	case ca.EndsEarly():
		t.Err.Printf("the CA expires on %s, and so does every certificate it signs: create a new CA before then\n", ca.Ends().UTC().Format(time.DateOnly))
	}
	return ca, nil
}

func certCACommand(t *terminal.Terminal) *cobra.Command {
	var dir, name string
	cmd := &cobra.Command{
		Use:   "ca",
		Short: "Create the CA and the gossip key of a cluster",
		Long: `Create the certificate authority (CA) of a cluster, valid for ten years, and its gossip
key: ca.crt, ca.key and gossip.key. Nodes need ca.crt and gossip.key, clients need ca.crt.
ca.key is only needed to create more certificates: keep it secret and off the nodes.`,
		RunE: func(*cobra.Command, []string) error {
			if name == "" {
				return exitcode.Usagef("--cluster is missing, want the cluster's name")
			}
			return makes(t, dir, []string{"ca.crt", "ca.key", "gossip.key"}, func() error { return pki.NewCA(dir, name) })
		},
	}
	cmd.Flags().StringVar(&name, "cluster", "", "name of the cluster, 1 to 63 characters of a-z, 0-9 and -")
	return certDir(cmd, &dir)
}

func certGossipKeyCommand(t *terminal.Terminal) *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "gossip-key",
		Short: "Create the gossip key of a cluster whose CA comes from another tool",
		Long: `Create gossip.key, the secret shared by all nodes of a cluster. It encrypts the gossip
by which nodes find each other. Run this once, and only if the cluster's CA was created
by another tool: 'manykv cert ca' already creates a gossip key.`,
		RunE: func(*cobra.Command, []string) error {
			return makes(t, dir, []string{"gossip.key"}, func() error { return pki.NewGossipKey(dir) })
		},
	}
	return certDir(cmd, &dir)
}

func certNodeCommand(t *terminal.Terminal) *cobra.Command {
	var from signing
	var hosts []string
	var out string
	cmd := &cobra.Command{
		Use:   "node NAME",
		Short: "Create the certificate of a node",
		Long: `Create NAME.crt and NAME.key, valid for one year and signed by the CA in the same
directory. NAME is the node's name: 1 to 63 characters of a-z, 0-9 and -.

--out DIR writes them to another directory, together with ca.crt and gossip.key: all the
files that the node needs.`,
		RunE: func(_ *cobra.Command, args []string) error {
			ca, err := from.open(t)
			if err != nil {
				return err
			}
			to := cmp.Or(out, from.Dir)
			return makes(t, to, []string{"ca.crt", "gossip.key", args[0] + ".crt", args[0] + ".key"}, func() error {
				shared := pki.ShareGossipKey(from.Dir, to)
				if shared != nil && !errors.Is(shared, fs.ErrNotExist) {
					return shared
				}
				err := ca.IssueNode(to, args[0], hosts)
				if errors.Is(err, fs.ErrExist) && len(hosts) > 0 {
					return exitcode.Hint(err, fmt.Sprintf("to add hosts to that certificate, use --host with 'manykv cert renew %s'", args[0]))
				}
				if err == nil && shared != nil {
					t.Err.Printf("no gossip.key in %[1]s, and every node needs it: run 'manykv cert gossip-key --dir %[1]s' to create one for all nodes\n", from.Dir)
				}
				return err
			})
		},
	}
	cmd.Flags().StringArrayVar(&hosts, "host", nil, "DNS name or IP address to include in the certificate, for other tools to check; repeatable")
	cmd.Flags().StringVar(&out, "out", "", "`directory` to write to (default: the one given by --dir)")
	from.clusterFlag(cmd)
	return from.flags(cmd)
}

func certClientCommand(t *terminal.Terminal) *cobra.Command {
	var from signing
	var out string
	var addrs []string
	cmd := &cobra.Command{
		Use:   "client NAME",
		Short: "Create the certificate of a client, and its client.toml",
		Long: `Create NAME.crt and NAME.key, valid for one year and signed by the CA in the same
directory, and a client.toml for use with --config.

--out FILE writes client.toml under another name or path. If --out is an existing
directory or ends with a slash, client.toml, the certificate, its key and ca.crt are all
written there: all the files that the client needs.`,
		RunE: func(_ *cobra.Command, args []string) error {
			if len(addrs) == 0 {
				return exitcode.Usagef("--addr is missing, want host:port of at least one node")
			}
			addrs, err := address.Nodes(addrs)
			if err != nil {
				return exitcode.Usagef("--addr %w", err)
			}
			ca, err := from.open(t)
			if err != nil {
				return err
			}
			to, file := from.Dir, cmp.Or(out, filepath.Join(from.Dir, clientFile))
			if isDir(out) {
				to, file = out, filepath.Join(out, clientFile)
			}
			switch _, err := os.Lstat(file); {
			case err == nil:
				return fmt.Errorf("%s: %w, and is never overwritten; use --out to write another file", file, fs.ErrExist)
			case !errors.Is(err, fs.ErrNotExist):
				return err
			}
			err = makes(t, to, []string{"ca.crt", args[0] + ".crt", args[0] + ".key"}, func() error { return ca.IssueClient(to, args[0]) })
			if err != nil {
				return err
			}
			return makes(t, filepath.Dir(file), []string{filepath.Base(file)}, func() error {
				cfg := client.Config{
					Addrs: addrs, CAFile: filepath.Join(to, "ca.crt"),
					CertFile: filepath.Join(to, args[0]+".crt"), KeyFile: filepath.Join(to, args[0]+".key"),
				}
				return cfg.Save(file)
			})
		},
	}
	cmd.Flags().StringArrayVar(&addrs, "addr", nil, "`host:port` of nodes, separated by commas or repeated; the others are discovered")
	cmd.Flags().StringVar(&out, "out", "", "client.toml to write, or a directory for all files (default client.toml in --dir)")
	from.clusterFlag(cmd)
	return from.flags(cmd)
}

// isDir reports whether an output path names a directory.
func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir() || path != "" && os.IsPathSeparator(path[len(path)-1])
}

// makes runs work and prints which of the files it created.
func makes(t *terminal.Terminal, dir string, files []string, work func() error) error {
	missing := func(file string) bool {
		_, err := os.Lstat(filepath.Join(dir, file))
		return errors.Is(err, fs.ErrNotExist)
	}
	were := slices.DeleteFunc(files, func(file string) bool { return !missing(file) })
	err := work()
	for _, file := range were {
		if !missing(file) {
			t.Out.Printf("%s\n", filepath.Join(dir, file))
		}
	}
	return err
}

func certRenewCommand(t *terminal.Terminal) *cobra.Command {
	var from signing
	var hosts []string
	var out string
	cmd := &cobra.Command{
		Use:   "renew [NAME...]",
		Short: "Replace certificates and keys with new ones",
		Long: `Replace NAME.crt and NAME.key with a new pair for the same identity, hosts and usages,
valid for one year. Without NAME, all pairs in the directory are renewed. The files are
replaced atomically: readers see either the old pair or the new one, even after a crash.
Certificates that were not created for manykv, or whose CA is not in ca.crt, are reported
and left unchanged.

--host adds a DNS name or IP address to the certificate of one node. With TLS, most HTTP and
Redis clients check these names; nodes and manykv's own clients do not.

Nodes and clients load the new files within a minute. To change the CA, first add the new
CA to ca.crt on every machine, then pass it with --ca-cert and --ca-key.`,
		RunE: func(_ *cobra.Command, args []string) error {
			if len(hosts) > 0 && len(args) != 1 {
				return exitcode.Usagef("--host needs exactly one NAME, got %d", len(args))
			}
			ca, err := from.open(t)
			if err != nil {
				return err
			}
			pairs, left, err := ca.Pairs(from.Dir, args)
			if err != nil {
				return err
			}
			if len(args) > 0 && len(left) > 0 {
				return errors.Join(left...) // before anything is changed
			}
			for _, why := range left {
				t.Err.Printf("left unchanged: %v\n", why)
			}
			to := cmp.Or(out, from.Dir)
			for _, pair := range pairs {
				if err := ca.Renew(pair, to, hosts...); err != nil {
					return err
				}
				t.Out.Printf("%s\n%s\n", filepath.Join(to, pair.Name+".crt"), filepath.Join(to, pair.Name+".key"))
			}
			return nil
		},
	}
	cmd.Flags().StringArrayVar(&hosts, "host", nil, "DNS name or IP address to add to a node's certificate; repeatable")
	cmd.Flags().StringVar(&out, "out", "", "`directory` to write the new pairs to, without overwriting files there; the old ones are kept")
	return from.flags(cmd)
}

func certListCommand(t *terminal.Terminal) *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List certificates and when they expire",
		Long: `List the certificates in a directory, starting with the CAs in ca.crt. For each one the
table shows its identity, its expiry date, the number of days left, and its CA, as the
first 8 digits of the CA's SHA-256 fingerprint. WARNING marks certificates that have
expired, that expire within 30 days, 7 days or one day, or that nodes would reject.`,
		RunE: func(*cobra.Command, []string) error {
			listed, left, err := pki.List(dir)
			if errors.Is(err, fs.ErrNotExist) {
				return exitcode.Hint(err, "--dir names the directory with the certificates: that of 'manykv up' is .manykv/certs")
			}
			if err != nil {
				return err
			}
			rows := [][]string{{"FILE", "ROLE", "NAME", "CLUSTER", "ENDS", "DAYS", "CA", "WARNING"}}
			for _, l := range listed {
				rows = append(rows, []string{
					filepath.Base(l.File), cmp.Or(l.Role, "-"), cmp.Or(l.Name, "-"), cmp.Or(l.Cluster, "-"),
					l.Ends.Format(time.DateOnly), strconv.Itoa(l.Days), cmp.Or(l.CA, "-"), cmp.Or(l.Warning, "-"),
				})
			}
			return errors.Join(append(left, t.ResultTable(listed, rows))...)
		},
	}
	cmd.Flags().BoolVar(&t.AsJSON, "json", false, "print one JSON array")
	return certDir(cmd, &dir)
}
