package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/manykv/manykv/cmd/internal/server"
)

// pages of docs/ that are generated from the program: `make docs` writes them, and a test
// fails when they are out of date.
var pages = map[string]func(root *cobra.Command) string{"commands": commandsPage, "metrics": metricsPage, "settings": settingsPage}

const madeBy = "<!-- Made by `make docs`: change the %s instead. -->\n\n"

// commandsPage returns docs/commands.md.
func commandsPage(root *cobra.Command) string {
	var page strings.Builder
	fmt.Fprintf(&page, "# Commands\n\n"+madeBy, "help texts in cmd/manykv")
	page.WriteString("`manykv COMMAND --help` prints the same.\n\n| command | what it does |\n|---|---|\n")
	all := slices.DeleteFunc(runnable(root), func(c *cobra.Command) bool { return c.Parent().Name() == "completion" })
	for _, c := range all {
		fmt.Fprintf(&page, "| [`manykv %s`](#%s) | %s |\n", pathOf(c), anchor(c.CommandPath()), inTable(c.Short))
	}
	page.WriteString(exitCodesAndCompletion)
	page.WriteString("\n## Connection\n\n" + inMarkdown(connectionHelp) + "\n")
	shared, _ := partition(root.Flags())
	page.WriteString(flagTable(shared))
	for _, c := range all {
		fmt.Fprintf(&page, "\n## %s\n\n", c.CommandPath())
		fmt.Fprintf(&page, "```\n%s\n```\n\n", c.UseLine())
		page.WriteString(inMarkdown(cmp.Or(strings.TrimSuffix(c.Long, exitsHelp), c.Short+".")))
		if c.Example != "" {
			fmt.Fprintf(&page, "\n```\n%s\n```\n", strings.ReplaceAll(strings.TrimPrefix(c.Example, "  "), "\n  ", "\n"))
		}
		if len(c.Aliases) > 0 {
			fmt.Fprintf(&page, "\nAliases: `%s`.\n", strings.Join(c.Aliases, "`, `"))
		}
		_, own := partition(c.NonInheritedFlags())
		if pathOf(c) == "server" {
			page.WriteString("\nIts flags are `--config FILE` and the [settings of a node](settings.md#a-node).\n")
		} else if table := flagTable(own); table != "" {
			page.WriteString("\n" + table)
		}
		if connectsToCluster(c) {
			page.WriteString("\nAnd the flags of a [connection](#connection).\n")
		}
	}
	return page.String()
}

const exitCodesAndCompletion = `
## Exit codes

| code | meaning |
|--:|---|
| 0 | success |
| 1 | failure, including an invalid bucket name, key or value |
| 2 | usage error: an unknown, missing or invalid command, flag, argument or setting |

Commands with other exit codes list them below.

## Shell completion

` + "`source <(manykv completion bash)`" + ` completes commands, flags, and the names of buckets, nodes and contexts. Add it to ` + "`~/.bashrc`" + ` for new
shells. ` + "`manykv completion --help`" + ` explains it for fish, PowerShell and zsh. Packages install the completions.
`

func anchor(heading string) string {
	return strings.ReplaceAll(strings.ToLower(heading), " ", "-")
}

// flagTable returns a table of flags, without --help; "" if there are none.
func flagTable(flags *pflag.FlagSet) string {
	var table strings.Builder
	flags.VisitAll(func(flag *pflag.Flag) {
		if flag.Name == "help" || flag.Hidden {
			return
		}
		kind, usage := pflag.UnquoteUsage(flag)
		name := "--" + flag.Name
		if flag.Shorthand != "" {
			name = "-" + flag.Shorthand + ", " + name
		}
		if usual := flag.DefValue; usual != "" && usual != "0" && usual != "false" && usual != "[]" {
			usage += " (default " + usual + ")"
		}
		fmt.Fprintf(&table, "| `%s` | %s |\n", inTable(strings.TrimSpace(name+" "+kind)), inTable(usage))
	})
	if table.Len() == 0 {
		return ""
	}
	return "| flag | what it does |\n|---|---|\n" + table.String()
}

func inTable(text string) string {
	return strings.NewReplacer("|", `\|`, "<", "&lt;", "*", `\*`).Replace(text)
}

// inMarkdown formats a help text: indented lines, which are examples and tables, become code blocks.
func inMarkdown(text string) string {
	var b strings.Builder
	text = strings.ReplaceAll(text, "\t", "  ") // by which cobra indents its own texts
	for i, paragraph := range strings.Split(strings.Trim(text, "\n"), "\n\n") {
		if i > 0 {
			b.WriteString("\n")
		}
		if strings.HasPrefix(paragraph, " ") {
			fmt.Fprintf(&b, "```\n%s\n```\n", strings.ReplaceAll(strings.TrimPrefix(paragraph, "  "), "\n  ", "\n"))
			continue
		}
		b.WriteString(strings.NewReplacer("<", "&lt;", "*", `\*`).Replace(paragraph) + "\n")
	}
	return b.String()
}

const settingsIntro = `# Settings

` + madeBy + `## A node

Give each setting as a flag of ` + "`manykv server`" + ` (` + "`--data-dir`" + `), as an environment variable (` + "`MANYKV_DATA_DIR`" + `), or in the TOML file named
by ` + "`--config`" + ` or ` + "`MANYKV_CONFIG`" + ` (` + "`data_dir`" + `). Flags override the environment, which overrides the file.

- Sizes (` + "`memory` and `…_bytes`" + `) are numbers of bytes, or have a unit: ` + "`134217728`, `\"128MiB\"`" + `; ` + "`MB`" + ` is a million bytes.
- Times have a unit: ` + "`\"250ms\"`, `\"5s\"`, `\"7d\"`" + `.
- Lists are arrays in a file, and separated by commas elsewhere.
- Relative paths in a file are resolved from its directory. ` + "`~/`" + ` is the home directory.
- A node reads its settings when it starts: [restart](operations.md#restart) it after a change.

| setting | kind | what it is |
|---|---|---|
`

// clientSettings are those of a client.toml.
var clientSettings = []struct{ name, kind, help string }{
	{"addrs", "list", "`host:port` of one or more nodes; the others are discovered. Required"},
	{"ca_file", "path", "the cluster's CA certificate. Required"},
	{"cert_file", "path", "the client's certificate. Required"},
	{"key_file", "path", "the client's key. Required"},
	{"through", "boolean", "let the nodes in `addrs` [relay all calls](deployment.md#behind-one-address)"},
	{"carrier", "text", "transport to the nodes: `auto` (default), `tcp` or `quic`"},
	{"read", "text", "[consistency level](concepts.md#consistency-of-reads) of reads: `linearizable` (default), `leader`, `lease` or `stale`"},
	{"zone", "text", "zone whose nodes the client prefers for reads (default: `MANYKV_ZONE`)"},
}

// settingsPage returns docs/settings.md.
func settingsPage(*cobra.Command) string {
	var page strings.Builder
	fmt.Fprintf(&page, settingsIntro, "settings in cmd/internal/server/settings.go")
	for _, s := range server.Settings() {
		help := strings.NewReplacer("|", `\|`, "<", "&lt;").Replace(s.Help)
		if s.Required {
			help += ". Required"
		}
		fmt.Fprintf(&page, "| `%s` | %s | %s |\n", s.Name, s.Kind(), help)
	}
	page.WriteString("\n## A client\n\n`manykv cert client` and `manykv up` write these to `client.toml`.\n\n| setting | kind | what it is |\n|---|---|---|\n")
	for _, s := range clientSettings {
		fmt.Fprintf(&page, "| `%s` | %s | %s |\n", s.name, s.kind, s.help)
	}
	return page.String()
}
