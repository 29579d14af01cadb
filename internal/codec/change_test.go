package codec

import (
	"testing"

	"github.com/manykv/manykv/kv"
)

func TestCommandsCarryTheType(t *testing.T) {
	hash := kv.Change{Key: "k", Check: true, Version: 5, Do: kv.ChangeSet, Type: kv.TypeHash, Value: []byte("*2\r\n$1\r\na\r\n$1\r\n1\r\n")}
	text := hash
	text.Type = kv.TypeString
	for _, c := range []kv.Change{hash, text} {
		for _, command := range [][]byte{AppendChange(nil, Origin{}, 1, []kv.Change{c}), AppendLastChange(nil, Origin{Client: 1, Seq: 1}, 1, 0, c)} {
			w, err := CheckWrite(kv.Limits{}.WithDefaults(), command)
			_, value, _ := w.Next()
			if err != nil || w.Type != c.Type || !w.Swaps || w.Version != 5 || string(value) != "*2\r\n$1\r\na\r\n$1\r\n1\r\n" {
				t.Errorf("a %v is decoded as %+v, %v", c.Type, w, err)
			}
		}
	}
}
