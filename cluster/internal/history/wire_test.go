package history

import (
	"encoding/hex"
	"reflect"
	"strings"
	"testing"
)

var someReport = &report{node: "n1", newest: 7, steps: []Load{{
	Nodes: 1, Failed: 2, Disk: 3, Keys: [Kinds]uint64{4, 6},
	Took: [Kinds][DurationBuckets + 1]uint64{{DurationBuckets: 5}, {0: 128}},
}}}

var someSnapshot = &snapshot{steps: someReport.steps, reporters: []reporterSnapshot{{node: "n2", newest: 300, ago: 1}}}

var someAnswer = &snapshot{steps: someReport.steps, nodes: []nodeSnapshot{{"n2", []nodeStep{{3, appendLoads([]byte{1}, someReport.steps)}}}}}

// A round trip hides an error made on both sides; golden bytes do not.
func TestGoldenBytes(t *testing.T) {
	someLoadBytes := "01" + "010203" + "04" + strings.Repeat("00", DurationBuckets) + "05" + "06" + "8001" + strings.Repeat("00", DurationBuckets)
	for _, c := range []struct {
		name string
		got  []byte
		want string
	}{
		{"report", someReport.append(nil), "01" + "026e31" + "07" + someLoadBytes},
		{"snapshot", someSnapshot.append(nil), "01" + someLoadBytes + "01" + "026e32" + "ac02" + "01"},
		{"request", appendRequest(nil, "n1"), "f0" + "01" + "026e31"},
		{"answer", someAnswer.appendAnswer(nil), "f1" + "01" + someLoadBytes + "00" + "01" + "026e32" + "01" + "03" + "01" + someLoadBytes},
	} {
		if got := hex.EncodeToString(c.got); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

// Nodes of 1.6.0 take every message for a report.
func TestRequestsAndAnswersAreNoReports(t *testing.T) {
	for _, message := range [][]byte{appendRequest(nil, "n1"), someAnswer.appendAnswer(nil)} {
		if r, err := decodeReport(message); err == nil {
			t.Errorf("%x is the report %+v, want an error", message, r)
		}
	}
}

func FuzzWire(f *testing.F) {
	f.Add(someReport.append(nil))
	f.Add(someSnapshot.append(nil))
	f.Add(someAnswer.appendAnswer(nil)[1:])
	f.Add([]byte{1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := decodeReport(b); err == nil {
			if again, err := decodeReport(r.append(nil)); err != nil || !reflect.DeepEqual(again, r) {
				t.Errorf("report %+v became %+v, %v", r, again, err)
			}
		}
		if p, err := decodeAnswer(b); err == nil {
			if again, err := decodeAnswer(p.appendAnswer(nil)[1:]); err != nil || !reflect.DeepEqual(again, p) {
				t.Errorf("answer %+v became %+v, %v", p, again, err)
			}
		}
		if p, err := decodeSnapshot(b); err == nil {
			if again, err := decodeSnapshot(p.append(nil)); err != nil || !reflect.DeepEqual(again, p) {
				t.Errorf("snapshot %+v became %+v, %v", p, again, err)
			}
		}
	})
}
