//go:build linux

package pods

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

// policy holds the parts of a NetworkPolicy that concern incoming connections.
type policy struct {
	PodSelector selector
	Ingress     []struct {
		Ports []struct {
			Protocol string
			Port     any // a number or a name
		}
		From []struct{ PodSelector *selector }
	}
}

type selector struct{ MatchLabels map[string]string }

func (s selector) matches(labels map[string]string) bool {
	for name, value := range s.MatchLabels {
		if labels[name] != value {
			return false
		}
	}
	return true
}

// firewall reports whether NetworkPolicies can be enforced.
var firewall = sync.OnceValue(func() bool {
	_, err := exec.LookPath("nft")
	return err == nil
})

// enforce applies the NetworkPolicies to each pod's firewall. The rules contain addresses of pods, so it is called for every
// new pod.
func (k *kubernetes) enforce() {
	k.t.Helper()
	if !firewall() {
		return
	}
	for _, o := range k.objects {
		if o.Kind != "NetworkPolicy" {
			continue
		}
		for _, p := range k.pods {
			if !o.Spec.PodSelector.matches(p.of.Metadata.Labels) {
				continue
			}
			rules := k.rules(o.Spec.policy, p)
			testkit.Must(k.t, k.net.Do(p.end, func() error {
				cmd := exec.Command("nft", "-f", "-")
				cmd.Stdin = strings.NewReader(rules)
				if out, err := cmd.CombinedOutput(); err != nil {
					return fmt.Errorf("nft: %w: %s\n%s", err, bytes.TrimSpace(out), rules)
				}
				return nil
			}))
		}
	}
}

// rules translates a policy for nftables. The kubelet's probes are always allowed.
func (k *kubernetes) rules(of policy, p *pod) string {
	var b strings.Builder
	b.WriteString("table ip pod\ndelete table ip pod\ntable ip pod {\nchain ingress {\ntype filter hook input priority 0; policy drop;\n")
	b.WriteString("ct state established,related accept\niif lo accept\n")
	fmt.Fprintf(&b, "ip saddr %v tcp dport %s accept\n", k.net.Addr(here), p.port(p.container.ReadinessProbe.HTTPGet.Port))
	for _, rule := range of.Ingress {
		from := ""
		if len(rule.From) > 0 {
			var addrs []string
			for _, peer := range rule.From {
				addrs = append(addrs, k.addrs(peer.PodSelector)...)
			}
			from = "ip saddr { " + strings.Join(addrs, ", ") + " } "
		}
		for _, port := range rule.Ports {
			fmt.Fprintf(&b, "%s%s dport %s accept\n", from, strings.ToLower(port.Protocol), p.port(fmt.Sprint(port.Port)))
		}
	}
	b.WriteString("}\n}\n")
	return b.String()
}

// addrs returns the addresses of the pods that a selector matches.
func (k *kubernetes) addrs(of *selector) (addrs []string) {
	k.t.Helper()
	if of == nil {
		k.t.Fatal("a NetworkPolicy selects peers other than pods, which the test does not support")
	}
	for name, labels := range others {
		if of.matches(labels) {
			addrs = append(addrs, k.net.Addr(name).String())
		}
	}
	for _, p := range slices.Concat(k.pods, k.jobs) {
		if of.matches(p.of.Metadata.Labels) {
			addrs = append(addrs, p.ip)
		}
	}
	return addrs
}

// others maps the network ends of pods that are no nodes to their labels. The test's clients use the end here.
var others = map[string]map[string]string{
	here:         {"app": "shop"},
	"shop":       {"app": "shop"},
	"prometheus": {"app": "prometheus"},
	"stranger":   {"app": "stranger"},
}

// checkPolicy connects from others to all ports of a node.
func (k *kubernetes) checkPolicy() {
	k.t.Helper()
	if !firewall() {
		k.t.Log("NetworkPolicies are not enforced: nft is missing")
		return
	}
	allowed := map[string][]string{"shop": {"manykv", "api", "redis"}, "prometheus": {"http"}, "stranger": nil}
	for from, ports := range allowed {
		for _, port := range k.pods[0].container.Ports {
			err := k.net.Do(from, func() error { return ask(k.pods[0].address(port.Name), port.Name) })
			if want := slices.Contains(ports, port.Name); (err == nil) != want {
				k.t.Errorf("%s connects to port %s: error %v, want allowed: %v", from, port.Name, err, want)
			}
		}
	}
}

// dropped is the time after which a connection attempt counts as dropped by the firewall.
const dropped = 500 * time.Millisecond

// ask connects to a port of a node and, if it knows the protocol, sends a request.
func ask(addr, port string) (err error) {
	c, err := net.DialTimeout("tcp4", addr, dropped)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	exchange := map[string]struct{ request, response string }{
		"api":   {"GET /v1/buckets HTTP/1.0\r\nHost: localhost\r\n\r\n", "HTTP/1.0 200 OK"},
		"http":  {"GET /metrics HTTP/1.0\r\n\r\n", "HTTP/1.0 200 OK"},
		"redis": {"PING\r\n", "+PONG"},
	}[port]
	if _, err := c.Write([]byte(exchange.request)); err != nil {
		return err
	}
	response := make([]byte, len(exchange.response))
	if _, err := io.ReadFull(c, response); err != nil || string(response) != exchange.response {
		return fmt.Errorf("response %q, want %q: %w", response, exchange.response, err)
	}
	return nil
}
