package redis_test

import (
	"bufio"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/manykv/manykv/internal/resp"
)

// readAnswer reads one reply of any type, in either protocol version.
func readAnswer(r *bufio.Reader) (string, error) {
	line, err := r.ReadString('\n')
	if err != nil {
		return line, err
	}
	n, _ := strconv.Atoi(strings.TrimSpace(line[1:]))
	switch line[0] {
	case '+', '-', ':', '_', ',', '#', '(':
		return line, nil
	case '$', '=':
		if n < 0 {
			return line, nil
		}
		b := make([]byte, n+2)
		_, err := io.ReadFull(r, b)
		return line + string(b), err
	case '%':
		n *= 2
	case '*', '~', '>':
	default:
		return line, fmt.Errorf("an answer begins with %q", line[0])
	}
	for range n {
		element, err := readAnswer(r)
		line += element
		if err != nil {
			return line, err
		}
	}
	return line, nil
}

func encode(args ...string) string { return string(resp.AppendCommand(nil, args...)) }
