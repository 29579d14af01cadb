package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/manykv/manykv/transport/certs"
)

// identityError recognises a handshake that failed for good, and says whose certificate was at
// fault. It returns nil if a retry may succeed.
func identityError(err error, ours *certs.Credentials) error {
	if f, ok := errors.AsType[*certs.VerifyError](err); ok {
		return fmt.Errorf("%w: %s", ErrIdentity, f.Error())
	}
	alert, ok := alertOf(err)
	if !ok {
		return nil
	}
	switch alert {
	case alertBadCertificate, alertUnsupportedCertificate, alertCertificateRevoked, alertCertificateExpired,
		alertCertificateUnknown, alertUnknownCA, alertAccessDenied, alertCertificateRequired:
		refused := fmt.Errorf("%w: the server refused our certificate (%s): %w", ErrIdentity, ours.Self(), alert)
		if ended := ours.Usable(time.Now()); ended != nil {
			return fmt.Errorf("%w; %w", refused, ended)
		}
		return refused
	case alertNoApplicationProtocol:
		return fmt.Errorf("%w: the server speaks another version of the protocol: %w", ErrIdentity, alert)
	default:
		return nil
	}
}

// alertOf returns the TLS alert with which the other side ended a connection.
func alertOf(err error) (tls.AlertError, bool) {
	if remote, ok := errors.AsType[*quic.TransportError](err); ok && remote.Remote && remote.ErrorCode.IsCryptoError() {
		return tls.AlertError(remote.ErrorCode - 0x100), true // RFC 9001, section 4.8
	}
	op, ok := errors.AsType[*net.OpError](err)
	if !ok || op.Op != "remote error" {
		return 0, false
	}
	// For an alert that arrived over TCP, crypto/tls exports neither the type nor the number, only
	// the text.
	for number := range 256 {
		if alert := tls.AlertError(number); alert.Error() == op.Err.Error() {
			return alert, true
		}
	}
	return 0, false
}

// alertInternalError is all that a server can say when it refuses a handshake to save its cost.
const alertInternalError tls.AlertError = 80

// The alerts of RFC 8446, section 6, after which a retry is useless. crypto/tls does not export its
// own list.
const (
	alertBadCertificate         tls.AlertError = 42
	alertUnsupportedCertificate tls.AlertError = 43
	alertCertificateRevoked     tls.AlertError = 44
	alertCertificateExpired     tls.AlertError = 45
	alertCertificateUnknown     tls.AlertError = 46
	alertUnknownCA              tls.AlertError = 48
	alertAccessDenied           tls.AlertError = 49
	alertCertificateRequired    tls.AlertError = 116
	alertNoApplicationProtocol  tls.AlertError = 120
)

// alternative returns credentials with which a handshake may succeed after it has failed with used,
// or nil if there are none.
func (t *Transport) alternative(used *certs.Credentials, failure error) *certs.Credentials {
	switch {
	case used.IsForOldFiles():
		return nil
	case t.certs.RenewedSince(t.ctx, used):
		return t.certs.Current()
	case unknownCA(failure, used):
		return used.ForOldFiles()
	default:
		return nil
	}
}

// unknownCA reports whether one side does not know the CA of the other side's certificate, and an
// older certificate may help.
func unknownCA(failure error, used *certs.Credentials) bool {
	if _, ok := errors.AsType[x509.UnknownAuthorityError](failure); ok {
		return true
	}
	alert, ok := alertOf(failure)
	return ok && used.HasOverlap() && (alert == alertUnknownCA || alert == alertCertificateRequired) // the latter if we have none of its CAs
}
