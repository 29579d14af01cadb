package catalogue

// What the tests in package catalogue_test need from inside this package.

const (
	MaxUsers     = maxUsers
	MaxUserBytes = maxUserBytes
	MaxAddrBytes = maxAddrBytes
	DigestBytes  = digestBytes
)

var (
	DecodeDropping   = decodeDropping
	DroppingKey      = droppingKey
	UsersPiecePrefix = metaKey(tagUsersPiece, "")
)

func NewUsers(version uint64, accounts map[string]*Account) *Users {
	return &Users{Version: version, byName: accounts}
}

func (u *Users) RowBytes() int { return u.bytes }

// SetAccounts and SetRowBytes edit a table in place, so that a test can fill it without thousands of commands.
func (u *Users) SetAccounts(accounts map[string]*Account) { u.byName = accounts }
func (u *Users) SetRowBytes(bytes int)                    { u.bytes = bytes }

func (a *Account) Row() []byte  { return a.append(nil) }
func (d *Dropping) Row() []byte { return d.append(nil) }
