package values

import "bytes"

// LiteralPrefix returns the literal bytes that every match of a pattern begins with.
func LiteralPrefix(pattern []byte) []byte {
	var prefix []byte
	for i := 0; i < len(pattern); i++ {
		switch pattern[i] {
		case '*', '?', '[':
			return prefix
		case '\\':
			if i+1 < len(pattern) {
				i++
			}
		}
		prefix = append(prefix, pattern[i])
	}
	return prefix
}

// Matches reports whether a key matches a Redis pattern, which is like a shell's: * matches any bytes, ? any single
// byte, [a-z] one of a set and [^a-z] one outside of it, and \ escapes the next byte.
//
// It backtracks only to the last *, so its time is bounded by the product of the lengths.
func Matches(pattern, key []byte) bool {
	star, from := -1, 0 // the pattern's position after the last *, and the key's position where it was last tried
	p, k := 0, 0
	for k < len(key) {
		if p < len(pattern) && pattern[p] == '*' {
			p++
			star, from = p, k
			continue
		}
		if size, ok := matchesOne(pattern[p:], key[k]); ok {
			p, k = p+size, k+1
			continue
		}
		if star < 0 {
			return false
		}
		from++
		p, k = star, from
	}
	return len(bytes.TrimLeft(pattern[p:], "*")) == 0
}

// matchesOne matches one byte of a key against the first element of a pattern, and returns that element's length.
func matchesOne(pattern []byte, b byte) (size int, ok bool) {
	if len(pattern) == 0 {
		return 0, false
	}
	switch pattern[0] {
	case '?':
		return 1, true
	case '[':
		return matchesSet(pattern, b)
	case '\\':
		if len(pattern) > 1 {
			return 2, pattern[1] == b
		}
	}
	return 1, pattern[0] == b
}

// matchesSet matches a set. A set without a closing bracket extends to the end of the pattern.
func matchesSet(pattern []byte, b byte) (size int, ok bool) {
	i := 1
	found := false
	not := false
	if i < len(pattern) && pattern[i] == '^' {
		not = true
		i++
	}
	for ; i < len(pattern) && pattern[i] != ']'; i++ {
		switch rest := pattern[i:]; {
		case rest[0] == '\\' && len(rest) > 1:
			i++
			found = found || rest[1] == b
		case len(rest) > 2 && rest[1] == '-':
			i += 2
			found = found || min(rest[0], rest[2]) <= b && b <= max(rest[0], rest[2])
		default:
			found = found || rest[0] == b
		}
	}
	return min(i+1, len(pattern)), found != not
}
