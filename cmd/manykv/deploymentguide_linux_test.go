package main

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/manykv/manykv/internal/testkit"
)

const replacePage = "docs/replace.md"

// remoteCommands imitates three machines. The directories n1, n2 and n3 are their /etc/manykv.
const remoteCommands = `
ssh() {
	machine=${1#root@}
	shift
	(eval "$(echo "$*" | sed "s|/etc/manykv|$machine|g")")
}
scp() { cp $(echo "$*" | sed -E 's|(root@)?(n[123]):/etc/manykv|\2|'); }
chgrp() { [ "$1" = manykv ]; }
systemctl() { [ "$*" = "enable --now manykv" ]; }
`

// deployment is the cluster that the deployment guide sets up, and the workstation of its reader.
type deployment struct {
	*reader
	port  int // of n1; the others follow
	nodes [3]*process
}

// TestTheDeploymentGuide pastes the commands that set up three machines, and then those of the guides that a new
// cluster's operator reads next. make test-package covers the installation.
func TestTheDeploymentGuide(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	t.Parallel()
	const page = "docs/deployment.md"
	d := newDeployment(t)
	d.paste(page, "manykv cert ca --cluster prod")
	d.paste(page, "for n in n1 n2 n3; do\n  ssh root@$n 'cat")
	for i := range d.nodes {
		d.startNode(i)
	}
	d.paste(page, "$ manykv context add")
	d.paste(page, "for n in n1 n2 n3; do\n  ssh root@$n sed")

	d.maintainANode()
	d.renewCertificates()
	d.addUsers()
	d.reloadPrices()
}

func newDeployment(t *testing.T) *deployment {
	dir := t.TempDir()
	d := &deployment{port: takePorts(t, 3)}
	adapted := []string{
		"/var/lib/manykv", dir + "/$n/data",
		"$n:7400", fmt.Sprintf("%s:$((%d + ${n#n}))", loopback, d.port-1),
	}
	for i := range d.nodes {
		name := "n" + strconv.Itoa(i+1)
		adapted = append(adapted, name+":7400", d.addr(i))
		testkit.Must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
	}
	// On a busy machine, a node may count as slow, and status would print something else than the guide.
	env := []string{"XDG_CONFIG_HOME=" + t.TempDir(), "MANYKV_AVOID_SLOW_NODES=false"}
	d.reader = &reader{
		site:      &site{t: t, dir: dir, env: env},
		adapt:     strings.NewReplacer(adapted...),
		functions: remoteCommands,
	}
	return d
}

func (d *deployment) addr(node int) string {
	return net.JoinHostPort(loopback, strconv.Itoa(d.port+node))
}

// startNode does what the systemd unit would.
func (d *deployment) startNode(i int) {
	config := fmt.Sprintf("n%d/manykv.toml", i+1)
	d.nodes[i] = d.background("server", "--config", config, "--listen", d.addr(i), "--memory", "256MiB")
}

func (d *deployment) maintainANode() {
	const page, wait = "docs/operations.md", "manykv status --wait 1h"
	if got := d.paste(page, wait); !strings.Contains(got, "1 node may fail") {
		d.t.Errorf("got\n%s\nwant that a node may fail", got)
	}
	d.paste(page, "manykv node drain n2")
	if code := d.nodes[1].ends(syscall.SIGTERM); code != 0 {
		d.t.Errorf("n2 exits with %d, want 0\n%s", code, d.nodes[1].out.tail())
	}
	d.startNode(1)
	d.paste(page, wait)
	d.paste(page, "manykv node undrain n2")
}

// renewCertificates renews the certificates, and then changes the CA.
func (d *deployment) renewCertificates() {
	for _, step := range []struct{ block, logs string }{
		{"manykv cert list  ", "cas=1"},
		{"manykv cert ca --cluster prod --dir new", "cas=2"},
		{"manykv cert renew --ca-cert new/ca.crt", "cas=2"},
		{"mv -f new/ca.crt", "cas=1"},
	} {
		var logged [len(d.nodes)]string
		for i, node := range d.nodes {
			logged[i], _ = node.out.read()
		}
		d.paste("docs/security.md", step.block)
		for i, node := range d.nodes {
			node.signal(syscall.SIGHUP) // instead of waiting a minute
			testkit.Await(d.t, "a node logs "+step.logs+" after "+step.block, func() bool {
				log, _ := node.out.read()
				return strings.Contains(strings.TrimPrefix(log, logged[i]), step.logs)
			})
		}
		d.runBlock("manykv status --wait 1m")
	}
}

// addUsers adds the first users, and then the one that reloads prices. Later commands run as that user.
func (d *deployment) addUsers() {
	d.paste("docs/users.md", "manykv cert client ann")
	d.paste(replacePage, "manykv user add loader")
	d.runBlock("manykv cert client loader --addr " + d.addr(0) + " --out loader/")
	d.env = append(d.env, "MANYKV_CONFIG=loader/client.toml")
}

// reloadPrices pastes the nightly reload and the commands that undo it.
func (r *reader) reloadPrices() {
	const reload, undo = "manykv import prices prices.parquet", "manykv bucket replace prices --with prices-old"
	price := func(n string) string { return `{"price":` + n + `}` }
	r.writePrices(1, "a", "b", "c")
	r.runBlock(r.find(replacePage, reload) + " --create")
	r.writePrices(2, "a", "b", "c")
	summary := strings.NewReplacer("48211", "3", "48307", "3").Replace(r.find(replacePage, "replaced bucket"))
	if got := r.paste(replacePage, reload); !hasLines(got, summary) {
		r.t.Errorf("got\n%s\nwant the summary\n%s", got, summary)
	}

	r.writePrices(3, "a", "b")
	if truncated := r.startBlock(r.find(replacePage, reload)); truncated.wait() != 1 {
		r.t.Errorf("a file without a third of the pairs: got\n%s\nwant exit code 1", truncated.out.tail())
	}
	r.expectValues("prices", price("2"), price("2"), price("2"))

	r.paste(replacePage, undo+" --keep-as")
	r.expectValues("prices", price("1"), price("1"), price("1"))
	r.paste(replacePage, undo)
	r.expectValues("prices", price("2"), price("2"), price("2"))
}

func (r *reader) writePrices(price int, ids ...string) {
	type row struct {
		ID    string `parquet:"id"`
		Price int    `parquet:"price"`
	}
	var rows []row
	for _, id := range ids {
		rows = append(rows, row{id, price})
	}
	testkit.Must(r.t, parquet.WriteFile(filepath.Join(r.dir, "prices.parquet"), rows))
}
