package console

import (
	"cmp"
	_ "embed"
	"fmt"
	"net/http"

	httpapi "github.com/manykv/manykv/gateway/http"
)

// admit returns the client's access if it may see the page. Otherwise it responds itself.
func (h *Handler) admit(w http.ResponseWriter, r *http.Request) (access httpapi.Access, ok bool) {
	basic := hasSecret(r)
	if basic && !private(r) {
		refuse(w, http.StatusForbidden, fmt.Sprintf(unencrypted, cmp.Or(h.cfg.TLSSetting, "api_tls")))
		return nil, false
	}
	access, problem := h.cfg.API.Admit(w, asBearer(r))
	switch {
	case problem == nil:
		return access, true
	case problem.Status != http.StatusUnauthorized:
		refuse(w, problem.Status, problem.Detail)
	case !private(r):
		w.Header().Del("WWW-Authenticate") // prevents browsers from asking for the secret and sending it
		refuse(w, http.StatusForbidden, fmt.Sprintf(unencrypted, cmp.Or(h.cfg.TLSSetting, "api_tls")))
	default:
		w.Header().Set("WWW-Authenticate", challenge)
		text := "Sign in with any name, and a user's secret as the password. 'manykv user set NAME --secret' creates a secret."
		if basic {
			text = "No user has this secret. " + text
		}
		refuse(w, http.StatusUnauthorized, text)
	}
	return nil, false
}

// asBearer returns a request with its secret in the form that the API expects. Browsers send it as a password; the API
// identifies the user by the secret alone.
func asBearer(r *http.Request) *http.Request {
	_, secret, basic := r.BasicAuth()
	if !basic {
		return r
	}
	r = r.Clone(r.Context())
	r.Header.Del("Authorization")
	if secret != noSecret { // it must not count as a guess
		r.Header.Set("Authorization", "Bearer "+secret)
	}
	return r
}

// scriptHeader is sent with all requests of the pages' scripts.
const scriptHeader = "Manykv-Console"

// fromScript returns a request for the API. If one of our scripts sent it, the API accepts the secret added by the
// browser. Browsers also add it to requests of other sites, but those cannot set our header.
func fromScript(r *http.Request) *http.Request {
	if r.Header.Get(scriptHeader) == "" || !private(r) {
		return r
	}
	return asBearer(r)
}

const unencrypted = "A browser would send the user's secret unencrypted over the network. Set %s = true on the node, or open the page at http://localhost, on the same host or through an SSH tunnel."

// private reports whether nobody can read the request in transit: it is encrypted, or from this machine.
func private(r *http.Request) bool {
	return r.TLS != nil || httpapi.SameMachine(r)
}

const (
	challenge = `Basic realm="manykv: the password is the secret of a user", charset="UTF-8"`

	signOutPath = "/sign-out"
	// noSecret is the password of a browser that has signed out. Browsers cannot be told to forget a password, but they
	// replace it with the next one that the node accepts.
	noSecret = "signed-out"
)

var (
	//go:embed signout.js
	signOutScript string

	signOutView = newView("sign-out", "const noSecret = "+toJSON(noSecret)+"\n"+signOutScript, nil)
)

// hasSecret reports whether a browser has sent a secret, which it keeps until it signs out.
func hasSecret(r *http.Request) bool {
	_, password, basic := r.BasicAuth()
	return basic && password != noSecret
}

// signOut serves the page that signs out, and the request of its script. Neither reveals anything, so they are for everyone.
func signOut(w http.ResponseWriter, r *http.Request) {
	_, password, _ := r.BasicAuth()
	site := r.Header.Get("Sec-Fetch-Site")
	switch {
	case site == "cross-site" || site == "same-site":
		refuse(w, http.StatusForbidden, "Other sites cannot sign you out.")
	case r.Header.Get(scriptHeader) == "":
		w.Header().Set("Content-Security-Policy", signOutView.policy)
		send(w, http.StatusOK, signOutView.layout, &viewData{At: signOutPath, HasSecret: hasSecret(r)})
	case password == noSecret || !private(r):
		w.WriteHeader(http.StatusNoContent)
	default:
		w.Header().Set("WWW-Authenticate", challenge)
		w.WriteHeader(http.StatusUnauthorized)
	}
}
