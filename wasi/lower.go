package wasi

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/manykv/manykv/kv"
)

// Lowering writes a result to a guest's memory. Strings and lists go into blocks that the
// guest allocates, in the canonical ABI's order: a list before what its elements point
// to.
//
// The layouts, as offsets in bytes of the caller's area:
//
//	result<_, error>            0 tag · 4 error
//	error                       0 case · 4 address and 8 length of other's text
//	result<own, error>          0 tag · 4 handle
//	result<bool, error>         0 tag · 4 bool
//	result<option<list>, error> 0 tag · 4 option · 8 address · 12 length
//	result<list, error>         0 tag · 4 address · 8 length
//	result<64 bits, error>      0 tag · 8 number, or error
//	key-response of draft       0 tag · 8 keys' address · 12 length · 16 option · 24 cursor
//	key-response of draft2      0 tag · 4 keys' address · 8 length · 12 option · 16 address · 20 length
//	result<_, cas-error>        0 tag · 4 case · 8 error, or handle
//
// An element of get-many's list: 0 option · 4 and 8 the key · 12 and 16 the value. In Spin's:
// 0 and 4 the key · 8 option · 12 and 16 the value.

// The sizes and alignments of these areas.
var (
	small        = area{16, 4}
	number       = area{24, 8}
	pageNumbered = area{32, 8}
	pageNamed    = area{24, 4}
	swapped      = area{20, 4}
)

const (
	foundBytes = 20 // size of an element of get-many's list

	caseNoSuchStore  = 0
	caseAccessDenied = 1
	caseOther        = 2

	// caseTableFull is the additional first case in Spin's own interface, store-table-full.
	caseTableFull = 0

	caseStoreError = 0
	caseCasFailed  = 1

	// maxErrorText limits the text of an error for a guest.
	maxErrorText = 1 << 10
)

// answer is a result being written to a guest's memory.
type answer struct {
	ret    uint32  // address of the caller's area
	area   area    // the caller's area
	image  []byte  // the area, then the list's elements
	blocks []block // to be allocated by the guest
	sizes  []byte  // sizes and alignments of the blocks, on their way to the adapter
}

// idleAnswers has the buffers of closed instances, because most instances serve a single request.
var idleAnswers = sync.Pool{New: func() any { return new(answer) }}

// block is memory that the guest allocates. Its content is the part of image after the area
// for a list, otherwise text or data.
type block struct {
	slot int // offset in image for its address
	list bool
	text string
	data []byte
}

func (b *block) align() uint32 {
	if b.list {
		return 4
	}
	return 1
}

// begin starts the answer to a call. It checks the area first, so that a call that traps has
// no effect.
func (c *call) begin() error {
	a, want := &c.answer, c.function.area
	a.blocks = a.blocks[:0]
	a.image = a.image[:0]
	a.area = want
	if want.size == 0 {
		return nil
	}
	a.ret = uint32(c.args[len(c.args)-1])
	if a.ret%want.align != 0 {
		return fmt.Errorf("the result's address is %#x, want a multiple of %d", a.ret, want.align)
	}
	if _, err := c.view(a.ret, want.size); err != nil {
		return fmt.Errorf("the result: %w", err)
	}
	a.grow(int(want.size))
	return nil
}

// grow appends zeroes to the image.
func (a *answer) grow(n int) {
	a.image = append(a.image, make([]byte, n)...)
}

func (a *answer) byte(at int, b byte)     { a.image[at] = b }
func (a *answer) word(at int, n uint32)   { binary.LittleEndian.PutUint32(a.image[at:], n) }
func (a *answer) number(at int, n uint64) { binary.LittleEndian.PutUint64(a.image[at:], n) }

// data writes a list<u8> at an offset: its length now, its address later.
func (a *answer) data(at int, b []byte) {
	a.word(at+4, uint32(len(b)))
	a.blocks = append(a.blocks, block{slot: at, data: b})
}

// some writes an option<list<u8>> that has a value.
func (a *answer) some(at int, b []byte) {
	a.byte(at, 1)
	a.data(at+4, b)
}

// text writes a string at an offset.
func (a *answer) text(at int, s string) {
	a.word(at+4, uint32(len(s)))
	a.blocks = append(a.blocks, block{slot: at, text: s})
}

// list writes a list of n elements at an offset and returns the offset of the elements in image.
func (a *answer) list(at, n, element int) int {
	a.word(at+4, uint32(n))
	a.blocks = slices.Grow(a.blocks, 1+n*(element/stringBytes)) // for the list, and the strings that fit in its elements
	a.blocks = append(a.blocks, block{slot: at, list: true})
	from := len(a.image)
	a.grow(n * element)
	return from
}

// size returns the size of a block.
func (a *answer) size(b *block) int {
	if b.list {
		return len(a.image) - int(a.area.size)
	}
	return len(b.text) + len(b.data)
}

// refuse turns the answer into the error err, whose variant is at an offset.
func (c *call) refuse(at int, err error) {
	if cause := context.Cause(c.ctx); cause != nil {
		err = fmt.Errorf("%w (%w)", err, cause)
	}
	a, first := &c.answer, byte(0)
	if c.function.of(spinStore) {
		first = caseTableFull + 1 // the other cases follow in the same order
	}
	a.byte(0, 1)
	// A write of unknown outcome must be reported as such, even if its store is gone.
	switch known := !errors.Is(err, kv.ErrUnknown); {
	case c.function.of(spinStore) && errors.Is(err, errHandles):
		a.byte(at, caseTableFull)
	case known && errors.Is(err, kv.ErrNoSuchStore):
		a.byte(at, first+caseNoSuchStore)
	case known && errors.Is(err, kv.ErrAccessDenied):
		a.byte(at, first+caseAccessDenied)
	default:
		text := err.Error()
		a.byte(at, first+caseOther)
		a.text(at+4, strings.ToValidUTF8(text[:min(len(text), maxErrorText)], ""))
	}
}

// request writes the sizes and alignments of the blocks into the adapter's memory.
func (c *call) request() error {
	a := &c.answer
	a.sizes = slices.Grow(a.sizes[:0], len(a.blocks)*blockBytes)
	for i := range a.blocks {
		b := &a.blocks[i]
		a.sizes = binary.LittleEndian.AppendUint32(a.sizes, uint32(a.size(b)))
		a.sizes = binary.LittleEndian.AppendUint32(a.sizes, b.align())
	}
	memory := c.adapter.Memory()
	if lack := len(a.sizes) - int(memory.Size()); lack > 0 {
		if _, ok := memory.Grow(uint32(lack+pageBytes-1) / pageBytes); !ok {
			return fmt.Errorf("an answer of %d blocks does not fit the limit of memory", len(a.blocks))
		}
	}
	if !memory.Write(0, a.sizes) {
		return errors.New("the adapter has no memory")
	}
	return nil
}

// finish fills the blocks that the guest has allocated, and the caller's area. It checks
// every address, because the guest chose them.
func (c *call) finish() error {
	a := &c.answer
	addresses, ok := c.adapter.Memory().Read(0, uint32(len(a.blocks)*blockBytes))
	if !ok {
		return errors.New("the adapter has no memory")
	}
	memory, list := c.memory(), uint32(0)
	for i := range a.blocks {
		b := &a.blocks[i]
		at := binary.LittleEndian.Uint32(addresses[i*blockBytes:])
		if at%b.align() != 0 {
			return fmt.Errorf("cabi_realloc returned %#x, want a multiple of %d", at, b.align())
		}
		if uint64(at)+uint64(a.size(b)) > uint64(len(memory)) {
			return fmt.Errorf("cabi_realloc returned %#x for %d bytes, outside the memory of %d bytes", at, a.size(b), len(memory))
		}
		a.word(b.slot, at)
		switch {
		case b.list:
			list = at
		case len(b.data) > 0:
			copy(memory[at:], b.data)
		default:
			copy(memory[at:], b.text)
		}
	}
	copy(memory[list:], a.image[a.area.size:])
	copy(memory[a.ret:], a.image[:a.area.size]) // begin has checked the address, and memory never shrinks
	return nil
}

// recycle gives the buffers to another instance.
func (a *answer) recycle() {
	a.release()
	if a.image != nil {
		idle := *a
		idleAnswers.Put(&idle)
	}
	*a = answer{}
}

// largeImage limits the buffer that an instance keeps for its next answer.
const largeImage = 1 << 20

// release drops references to the store's data.
func (a *answer) release() {
	clear(a.blocks)
	if cap(a.image) > largeImage {
		a.image, a.blocks, a.sizes = nil, nil, nil
	}
}
