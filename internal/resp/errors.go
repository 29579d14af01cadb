package resp

import "fmt"

// Error is an error reply: a code, a space and a description.
type Error string

func (e Error) Error() string { return string(e) }

const (
	// ErrBusy refuses a command for which there is no memory.
	ErrBusy = Error("TRYAGAIN busy: other large commands are being received; nothing was done")
	// ErrLoading refuses a command while the server does not know whether its client must authenticate.
	ErrLoading = Error("LOADING the node has just started and does not know the cluster's users yet")
)

// ProtocolError describes bytes that are not a command or a reply. It ends a connection, because nobody can tell where
// the next one begins.
type ProtocolError string

func (e ProtocolError) Error() string { return string(e) }

// invalidCommand returns the error that Redis sends before it closes such a connection.
func invalidCommand(why string) error { return ProtocolError("ERR Protocol error: " + why) }

func invalidReply(format string, args ...any) error {
	return ProtocolError(fmt.Sprintf(format, args...))
}
