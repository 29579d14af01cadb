package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
)

func manCommand(t *terminal.Terminal) *cobra.Command {
	var markdown string
	cmd := &cobra.Command{
		Use:   "man",
		Short: "Print the manual page",
		Long: `Print the manual page, generated from the help of all commands. To read it, or to
install it if no package did:

  manykv man | man -l -
  manykv man > /usr/local/share/man/man1/manykv.1`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			page := manual
			if cmd.Flags().Changed("markdown") {
				page = pages[markdown]
				if page == nil {
					return exitcode.Usagef("--markdown %q, want commands, metrics or settings", markdown)
				}
			}
			t.Out.Printf("%s", page(cmd.Root()))
			return nil
		},
	}
	cmd.Flags().StringVar(&markdown, "markdown", "", "print this `page` of the documentation instead: commands, metrics or settings")
	return cmd
}

// manual returns the man page manykv(1).
func manual(root *cobra.Command) string {
	var page strings.Builder
	// No date, so that the page is reproducible. No hyphenation or justification, because
	// people copy from the page.
	fmt.Fprintf(&page, ".TH MANYKV 1 \"\" \"manykv %s\" \"manykv\"\n.nh\n.ad l\n", roff(version()))
	fmt.Fprintf(&page, ".SH NAME\nmanykv \\- %s\n", roff(root.Short))
	fmt.Fprintf(&page, ".SH SYNOPSIS\n.B manykv\n.I COMMAND\n[arguments] [flags]\n")
	page.WriteString(".SH DESCRIPTION\n" + manualText(root.Long) + ".SH CONNECTION\n" + manualText(connectionHelp))
	shared, _ := partition(root.Flags())
	manualFlags(&page, shared)
	page.WriteString(".SH COMMANDS\n")
	for _, c := range runnable(root) {
		fmt.Fprintf(&page, ".SS %s\n%s", roff(c.UseLine()), manualText(cmp.Or(c.Long, c.Short+".")))
		if c.Example != "" {
			page.WriteString(".PP\n" + manualText(c.Example))
		}
		_, own := partition(c.NonInheritedFlags())
		manualFlags(&page, own)
	}
	return page.String()
}

// manualFlags writes a paragraph for each flag.
func manualFlags(page *strings.Builder, flags *pflag.FlagSet) {
	for line := range strings.Lines(flags.FlagUsages()) {
		// pflag separates flag and usage by at least three spaces.
		flag, usage, _ := strings.Cut(strings.TrimSpace(line), "   ")
		fmt.Fprintf(page, ".TP\n.B %s\n%s\n", roff(flag), roff(strings.TrimSpace(usage)))
	}
}

// manualText formats a help text: it fills paragraphs and keeps indented lines, which are
// examples and tables.
func manualText(text string) string {
	var b strings.Builder
	example := false
	for line := range strings.SplitSeq(strings.Trim(text, "\n"), "\n") {
		indented := strings.HasPrefix(line, " ") || strings.HasPrefix(line, "\t")
		switch {
		case line == "" && !example:
			b.WriteString(".PP\n")
			continue
		case indented && !example:
			b.WriteString(".nf\n")
		case !indented && line != "" && example:
			b.WriteString(".fi\n")
		}
		example = indented || line == "" && example
		b.WriteString(roff(line) + "\n")
	}
	if example {
		b.WriteString(".fi\n")
	}
	return b.String()
}

// roff escapes a line of text for roff.
func roff(line string) string {
	line = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "^", `\(ha`, "~", `\(ti`).Replace(line)
	if strings.HasPrefix(line, ".") {
		line = `\&` + line
	}
	return line
}
