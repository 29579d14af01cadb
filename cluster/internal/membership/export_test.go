package membership

// What the tests on whole nodes use. They cannot be in this package, which nodes import.

const (
	AddrCheckEvery   = addrCheckEvery
	AnnounceEvery    = announceEvery
	DuplicateTimeout = duplicateTimeout
	GreetFor         = greetFor
	LostAfter        = lostAfter
)

var (
	DecodeHello       = decodeHello
	NameTaken         = nameTaken
	RequestNodeChange = (*Member).requestNodeChange
)

type Network = network
