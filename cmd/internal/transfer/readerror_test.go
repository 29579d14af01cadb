package transfer

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/testkit"
)

func TestCheckingTheFirstPairKeepsAReadError(t *testing.T) {
	for format, text := range map[records.Format]string{
		records.CSV:    "key,value\na,123\nb,456\n",
		records.NDJSON: `{"key":"a","value":123}` + "\n" + `{"key":"b","value":456}`,
	} {
		o := records.Options{Format: format}
		for fault := range testkit.Faults(len(text)) {
			got := ""
			in, err := defaults.CheckFirst(fault.Reader([]byte(text)), o)
			if err == nil {
				var r records.Record
				for r, err = range defaults.ReadPairs(in, o) {
					if err == nil {
						got += fmt.Sprintf("%s=%s|", r.Key, r.Value)
					}
				}
			}
			if !errors.Is(err, fault.Err) || !strings.HasPrefix("a=123|b=456|", got) {
				t.Fatalf("%s, %v: got %q, %v", format, fault, got, err)
			}
		}
	}
}
