package transport

import (
	"context"
	"strings"
)

// reasons translates parts of error messages, most specific first. It matches text, because the error of an earlier
// attempt, or of another node, is available only as text. Windows words some errors differently.
var reasons = []struct {
	parts []string
	says  string
}{
	{[]string{ErrOtherCluster.Error()}, "a node of another cluster answers at its address"},
	{[]string{"no such host"}, "its host name does not resolve"},
	{[]string{"lookup "}, "the name server does not answer"},
	{[]string{"connection refused", "actively refused"}, "nothing is listening at its address"},
	{[]string{"no route to host", "unreachable host"}, "its host is down, or there is no route to it"},
	{[]string{"network is unreachable", "unreachable network"}, "there is no route to its network"},
	{[]string{"too many open files"}, "the caller has too many open files to connect"},
	{[]string{errSlowPeer.Error()}, "its host accepts connections, but the process does not respond"},
	{[]string{"connection reset", "forcibly closed", "broken pipe", "EOF"}, "it closed the connection"},
	{[]string{errNoResponse.Error(), context.DeadlineExceeded.Error(), "timeout"}, "it does not respond in time"},
	{[]string{ErrLost.Error()}, "the connection to it was lost"},
}

// Describe says in plain words why a request did not reach a node, to follow "node n1 is unreachable: ". It returns false
// if the error is not from a transport.
func Describe(err error) (reason string, ok bool) {
	_, text, ok := strings.Cut(err.Error(), "transport: ")
	if !ok {
		return "", false
	}
	if _, why, refused := strings.Cut(text, ErrIdentity.Error()+": "); refused {
		return "the TLS handshake failed: " + why, true
	}
	for _, r := range reasons {
		for _, part := range r.parts {
			if strings.Contains(text, part) {
				return r.says, true
			}
		}
	}
	return "there is no connection to it", true
}
