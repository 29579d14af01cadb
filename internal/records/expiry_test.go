package records

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/kv"
)

// lasting has inputs with one pair, and when it expires: at a time, after a duration, or never.
var lasting = []struct {
	text string
	at   time.Time
	ttl  time.Duration
}{
	{`{"key":"k","value":"v","expires":"2026-12-31T23:59:59.125Z"}`, time.Date(2026, 12, 31, 23, 59, 59, 125e6, time.UTC), 0},
	{`{"key":"k","value":"v","expires":"2027-01-01T01:59:59+02:00"}`, time.Date(2026, 12, 31, 23, 59, 59, 0, time.UTC), 0},
	{`{"key":"k","value":"v","expires":"2026-12-31 23:59:59Z"}`, time.Date(2026, 12, 31, 23, 59, 59, 0, time.UTC), 0},
	{`{"key":"k","value":"v","expires":"2026-12-31T23:59:59+0000"}`, time.Date(2026, 12, 31, 23, 59, 59, 0, time.UTC), 0},
	{`{"key":"k","value":"v","expires":"2026-12-31T23:59:59"}`, time.Time{}, -1},
	{`{"key":"k","value":"v","expiration":1999999999}`, time.Unix(1999999999, 0), 0},
	{`{"key":"k","value":"v","expiration":1999999999000}`, time.Time{}, -1},
	{`{"key":"k","value":"v","expiration_ttl":3600}`, time.Time{}, time.Hour},
	{`{"key":"k","value":"v","expiration_ttl":3600,"expiration":1999999999}`, time.Time{}, -1},
	{`{"key":"k","value":"v","version":7,"ttl":0.25}`, time.Time{}, 250 * time.Millisecond},
	{`{"key":"k","value":"v","ttl":946080000}`, time.Time{}, likelyDate * time.Second},
	{`{"key":"k","value":"v","ttl":946080001}`, time.Time{}, -1},
	{`{"key":"k","value":"v","expiration_ttl":1999999999}`, time.Time{}, -1},
	{`{"key":"k","value":"v","expiration":3600}`, time.Time{}, -1},
	{"key,value,ttl\nk,v,1999999999\n", time.Time{}, -1},
	{"key,value,expiration\nk,v,20261231\n", time.Time{}, -1},
	{"key\tvalue\texpires\nk\tv\t2027-01-01 01:59:59.125+02\n", time.Date(2026, 12, 31, 23, 59, 59, 125e6, time.UTC), 0},
	{"key\tvalue\texpires\nk\tv\t\\N\n", time.Time{}, 0},
	{`{"db":0,"key":"k","ttl":3153600000,"type":"string","value":"v"}`, time.Time{}, kv.MaxTTL},
	{`{"key":"k","value":"v","expires":null}`, time.Time{}, 0},
	{"key,expires,value\nk,2026-12-31 ,v\n", time.Time{}, -1},
	{"key,expires,value\nk,2026-12-31T23:59:59Z,v\n", time.Date(2026, 12, 31, 23, 59, 59, 0, time.UTC), 0},
	{"TTL;Key;Value\n90;k;v\n", time.Time{}, 90 * time.Second},
	{"key,value,ttl\nk,v,\n", time.Time{}, 0},
	{"key,value,expiration\nk,v,1999999999\n", time.Unix(1999999999, 0), 0},
	{`{"db":0,"key":"k","ttl":90,"type":"string","value":"v","size":1}`, time.Time{}, 90 * time.Second},
	{`{"db":0,"key":"k","ttl":-1,"type":"string","value":"v","size":1}`, time.Time{}, 0},
	{`{"key":"k","value":"v","ttl":0}`, time.Time{}, -1},
	{`{"key":"k","value":"v","ttl":3153600001}`, time.Time{}, -1},
	{`{"key":"k","value":"v","ttl":"NaN"}`, time.Time{}, -1},
	{`{"key":"k","value":"v","expires":"9999-12-31T23:59:59Z"}`, time.Time{}, -1},
	{`{"key":"k","value":"v","expires":1798761599}`, time.Time{}, -1},
	{`{"key":"k","value":"v","expires":"0001-01-01T00:00:00Z"}`, time.Time{}, -1},
	{`{"key":"k","value":"v","ttl":1,"expires":"2026-12-31T23:59:59Z"}`, time.Time{}, -1},
}

func TestPairsExpireAsTheFileSays(t *testing.T) {
	for _, c := range lasting {
		for _, o := range []Options{{}, {IgnoreExpiry: true}, {ValueColumn: "value"}, {KeyColumn: "key", ValueColumn: "value"}} {
			ignored := o.IgnoreExpiry
			began := time.Now()
			var got Record
			var failed error
			for record, err := range Pairs(strings.NewReader(c.text), o) {
				got, failed = record, err
			}
			earliest, latest := c.at, c.at
			if c.ttl > 0 {
				earliest, latest = began.Add(c.ttl), time.Now().Add(c.ttl)
			}
			if ignored {
				earliest, latest = time.Time{}, time.Time{}
			}
			switch {
			case (failed != nil) != (c.ttl < 0 && !ignored):
				t.Errorf("%s: got %v", c.text, failed)
			case failed != nil:
				if text := failed.Error(); !strings.Contains(text, `key "k": `) || !strings.Contains(text, "want ") {
					t.Errorf("%s: got %v, want the key and what is allowed", c.text, failed)
				}
			case got.Key != "k" || string(got.Value) != "v" || got.Expiry.Before(earliest) || got.Expiry.After(latest):
				t.Errorf("%s, %+v: got %+v, want an end from %v to %v", c.text, o, got, earliest, latest)
			}
		}
	}
}

func TestTheCallerSaysWhatANumberMeans(t *testing.T) {
	const seconds = 1999999999
	for _, name := range []string{ttlField, expirationField, expirationTTLField, expiresField} {
		for _, text := range []string{`{"key":"k","value":"v","%s":%d}`, "key,value,%s\nk,v,%d\n"} {
			text := fmt.Sprintf(text, name, seconds)
			got, err := first(text, Options{ExpiryAs: ExpiryAsDate})
			if err != nil || got.Expiry.Unix() != seconds || got.Relative {
				t.Errorf("%q as a date: got %+v, %v", text, got, err)
			}

			got, err = first(text, Options{ExpiryAs: ExpiryAsDuration})
			if err != nil || time.Until(got.Expiry).Round(time.Hour) != (seconds*time.Second).Round(time.Hour) {
				t.Errorf("%q as a duration: got %+v, %v", text, got, err)
			}
		}
	}
}

// A dump shows that a key was about to expire or had expired when it was read.
func TestADumpOfExpiredKeysIsReadAsExpired(t *testing.T) {
	for _, ttl := range []string{"0", "-2"} {
		dump := `{"db":0,"key":"k","ttl":` + ttl + `,"type":"string","value":"v","size":1}`
		for record, err := range Pairs(strings.NewReader(dump), Options{}) {
			if err != nil || record.Expiry.IsZero() || record.Expiry.After(time.Now()) {
				t.Errorf("%s: got %+v, %v, want a pair that has ended", dump, record, err)
			}
		}
	}
}

func TestTheExpiryIsWrittenAsDocumented(t *testing.T) {
	line := Encode("k", &kv.Item{Value: []byte("v")})
	line.Expires = time.Date(2026, 12, 31, 23, 59, 59, 125e6, time.UTC)
	var out bytes.Buffer
	if err := encoder(&out).Encode(line); err != nil || out.String() != lasting[0].text+"\n" {
		t.Errorf("got %s, %v, want %s", &out, err, lasting[0].text)
	}
}
