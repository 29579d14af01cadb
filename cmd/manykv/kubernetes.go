package main

import (
	"cmp"
	"context"
	"net"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cmd/internal/address"
	"github.com/manykv/manykv/cmd/internal/podcerts"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/host/kube"
	"github.com/manykv/manykv/sharding"
)

func kubernetesCommand(t *cli, account string) *cobra.Command {
	return parentCommand("kubernetes", "Commands that the Helm chart runs in Kubernetes", kubernetesCertsCommand(t, account), kubernetesIdleCommand())
}

const kubernetesIdleHelp = `Do nothing until the process is told to stop. This keeps a pod running, so that you can run
other commands in it with 'kubectl exec'. The image has no shell and no 'sleep'.`

func kubernetesIdleCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "idle",
		Short: "Keep a pod for other commands running",
		Long:  kubernetesIdleHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			<-cmd.Context().Done()
			return nil
		},
	}
}

const kubernetesCertsHelp = `Manage the certificates of a cluster whose nodes are Kubernetes pods. The command runs in
a pod and stores the certificates in Secrets of the pod's namespace. It creates missing
certificates, renews those with less than a third of their validity left, and prints what
it did. Run it once before the nodes' pods start, and then every day.

  --ca-secret      the CA with its private key, and the gossip key. Only this
                   command needs to read it
  --secret         what the nodes need: ca.crt, gossip.key, and a certificate and key for
                   each possible pod: NAME-PREFIX0.crt, NAME-PREFIX0.key and so on
  --client-secret  what a client needs: ca.crt, client.crt, client.key, client.toml

Shortly before the CA expires it is replaced in three steps, one day apart, so that every
pod has loaded the previous step's files. First the new CA is trusted in addition to the
old one. Then it signs, and all certificates are reissued. Finally the old CA is no longer
trusted. --change-ca starts the replacement now, for example if the CA's key may have been
stolen.

Concurrent and interrupted runs are safe: the next run continues. The service account
needs the verbs get and update on these Secrets, and create on Secrets.`

func kubernetesCertsCommand(t *cli, account string) *cobra.Command {
	var c podcerts.Config
	var prefix string
	var count int
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "certs",
		Short: "Create and renew the pods' certificates, in Secrets",
		Long:  kubernetesCertsHelp,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			for _, f := range []struct{ name, value string }{{"cluster", c.Cluster}, {"ca-secret", c.CA}, {"secret", c.Nodes}} {
				if f.value == "" {
					return exitcode.Usagef("--%s is missing", f.name)
				}
			}
			switch {
			case c.CA == c.Nodes || c.CA == c.Client || c.Nodes == c.Client:
				return exitcode.Usagef("--ca-secret, --secret and --client-secret must not name the same Secret: anyone who may read one could read the other")
			case count < 1 || count > sharding.NodeLimit:
				return exitcode.Usagef("--nodes %d, want 1 to %d", count, sharding.NodeLimit)
			case timeout <= 0:
				return exitcode.Usagef("--timeout %v, want more than 0", timeout)
			}
			if c.Addrs, err = address.Nodes(c.Addrs); err != nil {
				return exitcode.Usagef("--addr %w", err)
			}
			for i := range count {
				c.Names = append(c.Names, cmp.Or(prefix, c.Cluster+"-")+strconv.Itoa(i))
			}
			if c.Kube, err = kube.InPod(t.lookupEnv, account); err != nil {
				return err
			}
			if len(c.Addrs) == 0 {
				c.Addrs = []string{net.JoinHostPort(c.Cluster+"-headless."+c.Kube.Namespace()+".svc", cluster.DefaultPort)}
			}
			c.Did, c.Warn = t.Out.Printf, t.Err.Printf
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			return podcerts.Supply(ctx, c)
		},
	}
	f := cmd.Flags()
	f.StringVar(&c.Cluster, "cluster", "", "name of the cluster, 1 to 63 characters of a-z, 0-9 and -")
	f.StringVar(&c.CA, "ca-secret", "", "`name` of the Secret that holds the CA")
	f.StringVar(&c.Nodes, "secret", "", "`name` of the Secret that the nodes' pods mount")
	f.StringVar(&c.Client, "client-secret", "", "`name` of the Secret for clients (default: none)")
	f.IntVar(&count, "nodes", sharding.MaxNodes, "number of pods to create certificates for")
	f.StringVar(&prefix, "name-prefix", "", "prefix of the pods' names, before the ordinal (default: the cluster's name and -)")
	f.StringArrayVar(&c.Addrs, "addr", nil, "`host:port` of nodes, for client.toml; repeatable (default: the Service CLUSTER-headless)")
	f.StringArrayVar(&c.Hosts, "host", nil, "DNS name or IP address to include in the pods' certificates, for other tools to check; repeatable")
	f.BoolVar(&c.ChangeCA, "change-ca", false, "start replacing the CA now")
	f.DurationVar(&timeout, "timeout", 2*time.Minute, "maximum time for the command")
	return cmd
}
