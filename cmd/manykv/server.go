package main

import (
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/cmd/internal/local"
	"github.com/manykv/manykv/cmd/internal/server"
	"github.com/manykv/manykv/internal/host/kube"
)

const serverHelp = `Run one node until it receives SIGINT or SIGTERM.

Every setting can be given as a flag (--data-dir), as an environment variable
(MANYKV_DATA_DIR) or in the TOML file named by --config or MANYKV_CONFIG (data_dir).
Flags override the environment, which overrides the file. Relative paths in the file
are resolved from the file's directory. In flags and variables, separate the items of
a list with commas.

To create a cluster of three machines, first create the certificates once:

  manykv cert ca --dir certs --cluster prod
  manykv cert node --dir certs n1        (and n2, n3)
  manykv cert client --dir certs app --addr 10.0.0.1:7400 --addr 10.0.0.2:7400

Copy certs/ca.crt, certs/gossip.key and the machine's own certs/nX.crt and
certs/nX.key to each machine, but never ca.key. Then start a node on each machine, with
its own certificate, which also names the node, and its own address:

  manykv server --config manykv.toml

  # manykv.toml
  data_dir = "/var/lib/manykv"
  listen = "0.0.0.0:7400"
  advertise = "10.0.0.1:7400"
  ca_file = "certs/ca.crt"
  cert_file = "certs/n1.crt"
  key_file = "certs/n1.key"
  gossip_key_file = "certs/gossip.key"
  join = ["10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"]
  bootstrap_expect = 3

A node that has data, or that finds an existing cluster, never forms a new one, so the
same file works for every later start. All traffic between nodes and clients uses one
port number, TCP and UDP. A node that its peers cannot reach at advertise does not join,
and hands over the shards that it leads.

Certificate files are checked for changes every minute, and immediately on SIGHUP. New
connections use the changed files. Closing the terminal stops the node, as SIGTERM does.

Exit codes: 0 stopped by SIGTERM; 1 failed to start, or stopped because of an error; 2
usage error, including an invalid setting. After Ctrl-C, the node stops and dies of SIGINT.`

func serverCommand(t *cli, until *service, account string) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "server",
		Short: "Run one node",
		Long:  serverHelp,
	}
	flags := server.AddFlags(cmd.Flags())
	faults := cmd.Flags().Bool(server.FaultsFlag, false, "for 'manykv up' only")
	cmd.Flag(server.FaultsFlag).Hidden = true
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, err := flags.Load(t.lookupEnv)
		if err != nil {
			return err
		}
		host := local.ReadHost(cmd.Flag("config").Value.String(), t.lookupEnv)
		s := &server.Server{
			Config: cfg, Version: version(), Host: host, SetGoLimit: t.setMemoryLimit,
			Logger: slog.New(slog.NewTextHandler(t.Err, &slog.HandlerOptions{Level: cfg.Level})),
			Kube:   func() (*kube.Client, error) { return kube.InPod(t.lookupEnv, account) },
		}
		if *faults {
			if err := s.ReceiveFaults(cmd.Context(), t.In, t.Out.Writer); err != nil {
				return err
			}
		}
		until.serves(s.Logger, s.RenewCertificates)
		return s.Run(cmd.Context())
	}
	return cmd
}
