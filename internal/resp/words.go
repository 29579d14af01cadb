package resp

import (
	"bytes"
	"math"
	"strconv"
)

// ParseInteger parses a decimal number as Redis does: without plus sign, leading zeros or spaces.
func ParseInteger(b []byte) (n int64, ok bool) {
	digits, negative := bytes.CutPrefix(b, []byte("-"))
	if len(digits) == 0 || len(digits) > len("9223372036854775808") || digits[0] == '0' && len(b) > 1 {
		return 0, false
	}
	var sum uint64
	for _, c := range digits {
		if c < '0' || c > '9' {
			return 0, false
		}
		sum = sum*10 + uint64(c-'0')
	}
	switch {
	case negative && sum <= -math.MinInt64:
		return -int64(sum), true
	case !negative && sum <= math.MaxInt64:
		return int64(sum), true
	}
	return 0, false
}

// splitWords splits an inline command into words separated by white space. Words may be in double quotes, with escapes
// like those of C, or in single quotes, where \' is the only escape. It returns false if a quote is not closed, or is
// followed by anything but white space.
func splitWords(line []byte) (words [][]byte, ok bool) {
	for {
		line = bytes.TrimLeft(line, blanks)
		if len(line) == 0 {
			return words, true
		}
		word := []byte{}
		for len(line) > 0 && !isBlank(line[0]) {
			if line[0] != '"' && line[0] != '\'' {
				word, line = append(word, line[0]), line[1:]
				continue
			}
			var closed bool
			word, line, closed = quoted(word, line)
			if !closed {
				return nil, false
			}
			break
		}
		words = append(words, word)
	}
}

const blanks = " \t\n\v\f\r\x00"

func isBlank(b byte) bool { return bytes.IndexByte([]byte(blanks), b) >= 0 }

// quoted appends the quoted text at the beginning of a line.
func quoted(word, line []byte) (_, rest []byte, closed bool) {
	quote := line[0]
	for line = line[1:]; len(line) > 0; line = line[1:] {
		switch {
		case line[0] == quote:
			return word, line[1:], len(line) == 1 || isBlank(line[1])
		case line[0] != '\\' || len(line) == 1:
			word = append(word, line[0])
		case quote == '\'':
			if line[1] == '\'' {
				line = line[1:]
			}
			word = append(word, line[0])
		default:
			var b byte
			b, line = escape(line)
			word = append(word, b)
		}
	}
	return nil, nil, false
}

// escape decodes an escape sequence. The returned line begins with the sequence's last byte.
func escape(line []byte) (byte, []byte) {
	if line[1] == 'x' && len(line) > 3 {
		if n, err := strconv.ParseUint(string(line[2:4]), 16, 8); err == nil {
			return byte(n), line[3:]
		}
	}
	b := line[1]
	if at := bytes.IndexByte([]byte("nrtba"), b); at >= 0 {
		b = "\n\r\t\b\a"[at]
	}
	return b, line[1:]
}
