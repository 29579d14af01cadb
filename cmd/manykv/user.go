package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
)

func userCommand(t *cli) *cobra.Command {
	return parentCommand("user", "Add, change, remove and list users and their roles",
		userAddCommand(t), userListCommand(t), userRemoveCommand(t), userSetCommand(t))
}

// rolesHelp explains the flags of a userRoles.
const rolesHelp = `Roles, each of which includes the ones before it:

  read    read pairs, list keys, open the bucket
  write   set and delete pairs
  admin   create and delete the bucket; for all buckets: also change users and nodes

--bucket is the name of a bucket, a prefix such as 'team-*', or '*' for all buckets. The
bucket need not exist yet. Repeat --role and --bucket to give several roles: the first --role
applies to the first --bucket, and so on. A single --role applies to every --bucket.`

const revocationHelp = `If a node does not confirm that rights are taken away, the change stays, but the command
fails and names that node. It applies the change as soon as it reaches the others.`

// userRoles holds the flags that give roles.
type userRoles struct{ roles, buckets []string }

func (r *userRoles) flags(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&r.roles, "role", nil, "`role` to give: read, write or admin")
	cmd.Flags().StringArrayVar(&r.buckets, "bucket", nil, "`name` of the bucket that the role applies to, a prefix such as 'team-*', or '*' for all buckets")
}

// grants returns the roles that the flags give; nil if there are none.
func (r *userRoles) grants() (kv.Grants, error) {
	if len(r.roles) != len(r.buckets) && (len(r.roles) != 1 || len(r.buckets) == 0) {
		return nil, exitcode.Usagef("--role is given %s and --bucket %s, want one of each for every role", times(len(r.roles)), times(len(r.buckets)))
	}
	var grants kv.Grants
	for i, bucket := range r.buckets {
		role, err := kv.ParseRole(r.roles[min(i, len(r.roles)-1)])
		if err != nil {
			return nil, exitcode.Usagef("--role: %w", err)
		}
		grants = append(grants, kv.Grant{Role: role, Bucket: bucket})
	}
	if err := grants.Check(); err != nil {
		return nil, exitcode.Usagef("--bucket: %w", err)
	}
	return grants, nil
}

func times(n int) string { return terminal.Count(n, "time", "times") }

func userAddCommand(t *cli) *cobra.Command {
	var r userRoles
	var secret, yes bool
	cmd := &cobra.Command{
		Use:   "add NAME",
		Short: "Add a user",
		Long: `Add a user. A client with a certificate is the user that the certificate names: 'manykv cert
client NAME' creates one. Clients without a certificate, such as Redis clients, need the
user's name and a secret. --secret creates it and prints it. It cannot be printed again.

` + rolesHelp + `

While there are no users, every client with a certificate of the cluster has full access.
The first user ends this, and must have the role admin for all buckets. Give it the name in
your own certificate, or first create a certificate with its name.` + exitsHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			grants, err := r.grants()
			if err != nil {
				return err
			}
			if len(grants) == 0 {
				return exitcode.Usagef("--role and --bucket are missing")
			}
			return changeUser(cmd.Context(), t, "add", args[0], func(ctx context.Context, c *client.Client) error {
				if !yes && grants.Allow(kv.RoleAdmin, kv.AllBuckets) {
					if err := confirmFirst(ctx, t.Terminal, c, args[0]); err != nil {
						return err
					}
				}
				made, err := c.AddUser(ctx, client.NewUser{Name: args[0], Grants: grants, Secret: secret})
				if errors.Is(err, kv.ErrInvalid) { // there is no admin yet
					err = exitcode.Hint(err, fmt.Sprintf("add an admin first, such as yourself: %s user add %s --role admin --bucket '*'", t.Err.Command(), cmp.Or(c.User(), "NAME")))
				}
				return printSecret(t.Terminal, args[0], made, err)
			})
		},
	}
	r.flags(cmd)
	cmd.Flags().BoolVar(&secret, "secret", false, "create a secret for clients without a certificate, and print it")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation if the first user is somebody else")
	return t.connects(cmd)
}

// confirmFirst asks for confirmation if adding the first user locks out the current one.
func confirmFirst(ctx context.Context, t *terminal.Terminal, c *client.Client, name string) error {
	own := c.User()
	if own == "" || own == name {
		return nil
	}
	users, err := c.Users(ctx)
	if err != nil || len(users) > 0 {
		return err
	}
	return t.Confirm(ctx, fmt.Sprintf("Once there is a user, only users have access. Your certificate is for %q and will be refused: only one for %q can add more users.", own, name), name)
}

func userSetCommand(t *cli) *cobra.Command {
	var r userRoles
	var change client.UserChange
	cmd := &cobra.Command{
		Use:   "set NAME",
		Short: "Change a user's roles or secret",
		Long: `Change a user. The given roles replace all roles of the user; without --role and --bucket,
they stay unchanged. --secret creates a new secret and prints it. The old one is then refused,
even on open connections.

` + revocationHelp + "\n\n" + rolesHelp + exitsHelp,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if change.Grants, err = r.grants(); err != nil {
				return err
			}
			switch {
			case change.NewSecret && change.EraseSecret:
				return exitcode.Usagef("--secret and --no-secret cannot be combined")
			case change.Grants == nil && !change.NewSecret && !change.EraseSecret:
				return exitcode.Usagef("nothing to change: want --role and --bucket, --secret or --no-secret")
			}
			return changeUser(cmd.Context(), t, "set", args[0], func(ctx context.Context, c *client.Client) error {
				made, err := c.SetUser(ctx, args[0], change)
				return printSecret(t.Terminal, args[0], made, err)
			})
		},
	}
	r.flags(cmd)
	cmd.Flags().BoolVar(&change.NewSecret, "secret", false, "create a new secret and print it")
	cmd.Flags().BoolVar(&change.EraseSecret, "no-secret", false, "remove the secret: the user then needs a certificate")
	return t.connects(cmd)
}

func userRemoveCommand(t *cli) *cobra.Command {
	return t.connects(&cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a user",
		Long: `Remove a user. Its secret and its certificates are refused, even on open connections, and
even if the name is added again. The last admin of all buckets cannot be removed.

` + revocationHelp + exitsHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			return changeUser(cmd.Context(), t, "remove", args[0], func(ctx context.Context, c *client.Client) error {
				return c.RemoveUser(ctx, args[0])
			})
		},
	})
}

// changeUser connects and changes a user. Its errors say what to do next.
func changeUser(ctx context.Context, t *cli, verb, name string, do func(context.Context, *client.Client) error) error {
	if err := kv.CheckUserName(name); err != nil {
		return fmt.Errorf("%s user: %w", verb, err)
	}
	return t.connect(ctx, func(c *client.Client) error {
		err := do(ctx, c)
		if exit, _ := errors.AsType[exitcode.Exit](err); err == nil || exit.Code == exitcode.Misused || errors.Is(err, terminal.ErrDeclined) {
			return err
		}
		err = fmt.Errorf("%s user %q: %w", verb, name, err)
		switch {
		case errors.Is(err, kv.ErrUnknown):
			hint := "'manykv user list' shows what is stored, and 'manykv status' which nodes are missing"
			if verb != "remove" {
				hint += fmt.Sprintf("; 'manykv user set %s --secret' replaces a secret that was not printed", name)
			}
			return exitcode.Hint(err, hint)
		case errors.Is(err, kv.ErrExists):
			return exitcode.Hint(err, fmt.Sprintf("'manykv user set %s' changes it", name))
		}
		return err
	})
}

// printSecret prints a new secret. It is alone on standard output, so that scripts can read it. A secret that
// comes with an error is stored all the same.
func printSecret(t *terminal.Terminal, name, secret string, err error) error {
	if secret == "" {
		return err
	}
	if !t.AsJSON {
		t.Err.Printf("Secret of user %s, which cannot be printed again:\n", name)
	}
	return errors.Join(err, t.Result(struct {
		Name   string `json:"name"`
		Secret string `json:"secret"`
	}{name, secret}, "%s\n", secret))
}

func userListCommand(t *cli) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the users and their roles",
		Long:  "List the users, sorted by name, with their roles and whether they have a secret." + exitsHelp,
		RunE: t.connected(func(ctx context.Context, c *client.Client, _ []string) error {
			users, err := c.Users(ctx)
			if err != nil {
				return err
			}
			if len(users) == 0 && !t.AsJSON {
				t.Err.Printf("There are no users: every client with a certificate of the cluster has full access.\n")
				return nil
			}
			rows := [][]string{{"USER", "SECRET", "ROLES"}}
			for _, u := range users {
				var roles []string
				for _, g := range u.Grants {
					roles = append(roles, g.Role.String()+" "+g.Bucket)
				}
				rows = append(rows, []string{u.Name, map[bool]string{true: "yes", false: "-"}[u.Secret], cmp.Or(strings.Join(roles, ", "), "-")})
			}
			return t.ResultTable(users, rows)
		}),
	}
	cmd.Flags().BoolVar(&t.AsJSON, "json", false, "print one JSON array")
	return t.connects(cmd)
}
