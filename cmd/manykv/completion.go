package main

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
)

// completionWait bounds the wait for names from the cluster after the user has pressed
// Tab.
const completionWait = time.Second

// completes sets up shell completion of a command's arguments, as named in its Use line,
// and of its flags' values.
func (t *cli) completes(cmd *cobra.Command) {
	words := strings.Fields(cmd.Use)
	if cmd.HasSubCommands() || len(words) == 0 || cmd.ValidArgsFunction != nil {
		return
	}
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		names := words[1:]
		if len(args) >= len(names) {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return t.candidates(cmd, names[len(args)])
	}
	for flag, values := range map[string]func() []string{
		"context":    t.contextNames,
		"output":     func() []string { return []string{"json", "table"} },
		"read":       func() []string { return []string{"linearizable", "leader", "lease", "stale"} },
		"carrier":    func() []string { return []string{"auto", "tcp", "quic"} },
		"format":     formatNames,
		"quotes":     func() []string { return []string{"csv", "literal"} },
		"references": func() []string { return []string{"expand", "keep"} },
		"role":       func() []string { return []string{"read", "write", "admin"} },
	} {
		if cmd.Flags().Lookup(flag) == nil {
			continue
		}
		err := cmd.RegisterFlagCompletionFunc(flag, func(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
			return values(), cobra.ShellCompDirectiveNoFileComp
		})
		if err != nil {
			panic(err) // no such flag, or registered twice
		}
	}
}

// candidates returns the possible values of an argument. If it cannot find them, it silently returns none.
func (t *cli) candidates(cmd *cobra.Command, argument string) (values []string, directive cobra.ShellCompDirective) {
	switch kind := pathOf(cmd.Parent()) + " " + strings.Trim(argument, "[]."); kind {
	case "context NAME":
		if cmd.Name() != "add" {
			values = t.contextNames()
		}
	case " BUCKET", " FROM", " TO", "bucket NAME":
		if cmd.Name() != "create" {
			values = t.ask(func(ctx context.Context, c *client.Client) ([]string, error) { return c.ListBuckets(ctx) })
		}
	case "node NAME":
		values = t.ask(func(ctx context.Context, c *client.Client) (names []string, err error) {
			m, err := c.Nodes(ctx)
			if err == nil {
				for _, n := range m.Nodes {
					names = append(names, string(n.ID))
				}
			}
			return names, err
		})
	case "user NAME":
		if cmd.Name() != "add" {
			values = t.ask(userNames)
		}
	case "wasm LANGUAGE":
		values = slices.Sorted(maps.Keys(projects))
	case "context FILE", " FILE", " SOURCE", "wasm GUEST.wasm", "wasm FILE", "wasm DIR":
		return nil, cobra.ShellCompDirectiveDefault
	}
	return values, cobra.ShellCompDirectiveNoFileComp
}

func userNames(ctx context.Context, c *client.Client) (names []string, err error) {
	users, err := c.Users(ctx)
	for i := range users {
		names = append(names, users[i].Name)
	}
	return names, err
}

// ask queries the cluster that the flags select.
func (t *cli) ask(question func(context.Context, *client.Client) ([]string, error)) []string {
	cfg, err := t.conn.load(t.lookupEnv)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), completionWait)
	defer cancel()
	c, err := client.Open(ctx, cfg.Config)
	if err != nil {
		return nil
	}
	names, err := question(ctx, c)
	if c.Close() != nil || err != nil {
		return nil
	}
	return names
}

func (t *cli) contextNames() []string {
	known, err := loadContexts(t.lookupEnv)
	if err != nil {
		return nil
	}
	return known.names()
}
