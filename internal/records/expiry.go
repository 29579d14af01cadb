package records

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/manykv/manykv/kv"
)

// The fields, or columns, that say when a pair expires.
const (
	expiresField = "expires" // a time
	ttlField     = "ttl"     // seconds from the time of reading

	// In the format of Workers KV:
	expirationField    = "expiration" // seconds since 1970
	expirationTTLField = "expiration_ttl"
)

// ExpiryAs says what a number means in one of these fields.
type ExpiryAs string

// The meanings of such a number.
const (
	ExpiryAsDate     ExpiryAs = "date"     // seconds since 1970
	ExpiryAsDuration ExpiryAs = "duration" // seconds from the time of reading
)

// ParseExpiryAs parses the name of a meaning.
func ParseExpiryAs(name string) (ExpiryAs, error) {
	if as := ExpiryAs(name); as == ExpiryAsDate || as == ExpiryAsDuration {
		return as, nil
	}
	return "", fmt.Errorf("%q, want %s or %s", name, ExpiryAsDate, ExpiryAsDuration)
}

// likelyDate divides the numbers that are likely dates from likely durations: 30 years, or the end of 1999.
const likelyDate = 30 * 365 * 24 * 60 * 60

// isExpiry reports whether a field or column with this name says when a pair expires.
func isExpiry(name string) bool {
	return name == expiresField || name == ttlField || name == expirationField || name == expirationTTLField
}

// skipsExpiry reports whether an expiry column is not even parsed. In a table that was not made for manykv, it may
// mean something else.
func (o *Options) skipsExpiry() bool { return o.IgnoreExpiry && o.chosen() }

// orNoExpiry adds the way out to an error about an expiry, or drops the error if the caller has taken it.
func (o *Options) orNoExpiry(err error) error {
	if err == nil || o.IgnoreExpiry {
		return nil
	}
	return o.advise(err, "--no-expiry ignores it")
}

// warnIfExpiry warns if a column that becomes a part of the values looks as if it set their expiry.
func (o *Options) warnIfExpiry(name string) {
	if isExpiry(folded(name)) && !o.IgnoreExpiry {
		o.warnf("%q becomes a part of each value and sets no expiry; with --value-column it does", name)
	}
}

// override applies IgnoreExpiry to a record, with a warning the first time.
func (o *Options) override(r *Record) {
	if !o.IgnoreExpiry || r.Expiry.IsZero() {
		return
	}
	if !o.overridden {
		o.warnf("%s %d: ignoring the expiry of this pair and of any later ones", r.Format.Unit(), r.Line)
	}
	r.Expiry, o.overridden = time.Time{}, true
	r.Relative = false
}

// timeLayouts are the common ways to write a time with its zone.
var timeLayouts = []string{
	time.RFC3339Nano, "2006-01-02 15:04:05Z07:00", "2006-01-02T15:04:05Z0700", "2006-01-02 15:04:05Z0700", "2006-01-02 15:04:05Z07",
}

func parseTime(text string) (at time.Time, err error) {
	for _, layout := range timeLayouts {
		if at, err = time.Parse(layout, text); err == nil {
			break
		}
	}
	return at, err
}

// parseExpiry parses the value of one of these fields.
func (o *Options) parseExpiry(name, text string) (time.Time, error) {
	text = strings.TrimSpace(text)
	seconds, err := strconv.ParseFloat(text, 64)
	isNumber := err == nil
	switch {
	case isNumber && o.ExpiryAs != "":
		return secondsAs(o.ExpiryAs, name, text)
	case name == expiresField:
		expiry, err := parseExpires(text)
		if isNumber {
			err = o.advise(err, expiryAsAdvice)
		}
		return expiry, err
	}

	as, likely := ExpiryAsDuration, ExpiryAsDuration
	if name == expirationField {
		as = ExpiryAsDate
	}
	if seconds > likelyDate {
		likely = ExpiryAsDate
	}

	// DynamoDB's ttl is a date, for example. An API has no flags, and defines its fields itself.
	expiry, err := secondsAs(as, name, text)
	if err == nil && as != likely && !o.NoFlags && !o.keysOnly {
		err = fmt.Errorf("%q is %s, which looks like a %s, want a %s; %s", name, text, likely, as, expiryAsAdvice)
	}
	return expiry, err
}

const expiryAsAdvice = "use --expiry-as date for seconds since 1970, or --expiry-as duration for seconds from now"

// parseExpires parses a time with its zone.
func parseExpires(text string) (time.Time, error) {
	expiry, err := parseTime(text)
	if err != nil || expiry.IsZero() {
		return expiry, fmt.Errorf("%q is %.40q, want a time like 2026-12-31T23:59:59Z", expiresField, text)
	}
	if time.Until(expiry) > kv.MaxTTL {
		return expiry, fmt.Errorf("%q is %s, want at most 100 years from now, or nothing for a pair that never expires", expiresField, text)
	}
	return expiry, nil
}

// secondsAs parses a number of seconds in the field with a name.
func secondsAs(as ExpiryAs, name, text string) (time.Time, error) {
	now := time.Now()
	since, want := now, fmt.Sprintf("seconds, more than 0 and at most %d (100 years)", kv.MaxTTL/time.Second)
	if as == ExpiryAsDate {
		since, want = time.Unix(0, 0), "seconds since 1970, at most 100 years from now"
	}

	seconds, err := strconv.ParseFloat(text, 64)
	if err != nil || !(seconds > 0 && seconds <= now.Add(kv.MaxTTL).Sub(since).Seconds()) {
		return time.Time{}, fmt.Errorf("%q is %.40q, want %s", name, text, want)
	}
	return since.Add(time.Duration(seconds * float64(time.Second))), nil
}

// expiry returns when the pair of an object expires; the zero time if it never does.
func (r *jsonReader) expiry(o *object) (expiry time.Time, err error) {
	switch {
	case r.format == RedisDump:
		expiry, err = redisExpiry(string(o.field(ttlField).text))
		return expiry, r.asked.orNoExpiry(err)
	case r.format != NDJSON:
		return expiry, nil
	}
	for i := range o.fields {
		f := &o.fields[i]
		if !r.setsExpiry(f) || f.kind == 'n' {
			continue
		}
		switch {
		case !expiry.IsZero():
			err = fmt.Errorf("%q and another field say when the pair expires: want one of them", f.name)
		case f.name == ttlField && o.isRedisDump(): // read with chosen fields
			expiry, err = redisExpiry(string(f.text))
		default:
			expiry, err = r.asked.parseExpiry(folded(f.name), string(f.text))
		}
		if err != nil {
			return expiry, r.asked.orNoExpiry(err)
		}
	}
	return expiry, nil
}

// setsExpiry reports whether a field says when its pair expires. With a key field alone, it is a part of the value.
func (r *jsonReader) setsExpiry(f *field) bool {
	o := &r.asked
	if !o.chosen() {
		return isExpiry(f.name)
	}
	name := folded(f.name)
	return isExpiry(name) && o.ValueColumn != "" && !o.skipsExpiry() && !o.isValue(name) && name != folded(o.keyColumn())
}

// redisExpiry converts the answer of Redis to TTL.
func redisExpiry(ttl string) (time.Time, error) {
	switch ttl {
	case "-1":
		return time.Time{}, nil
	case "0", "-2": // less than half a second was left, or nothing
		return time.Now(), nil
	default:
		return secondsAs(ExpiryAsDuration, ttlField, ttl)
	}
}
