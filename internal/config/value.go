package config

import (
	"encoding"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"
)

// field is a struct field that belongs to a setting.
type field struct {
	name string
	to   any // a pointer
}

// fieldsOf returns the fields that have the tag toml.
func fieldsOf(settings any) (fields []field) {
	v := reflect.ValueOf(settings).Elem()
	for i := range v.NumField() {
		if name, _, _ := strings.Cut(v.Type().Field(i).Tag.Get("toml"), ","); name != "" && name != "-" {
			fields = append(fields, field{name, v.Field(i).Addr().Interface()})
		}
	}
	return fields
}

// IsPath reports whether a setting names a file or a directory.
func IsPath(setting string) bool {
	return strings.HasSuffix(setting, "_file") || strings.HasSuffix(setting, "_dir")
}

// IsSize reports whether a setting is a number of bytes, which may have a unit.
func IsSize(setting string) bool { return setting == "memory" || strings.HasSuffix(setting, "_bytes") }

// assign sets the field to a TOML value.
func (f field) assign(value any) error {
	text, isText := value.(string)
	number, isNumber := value.(int64)
	switch to := f.to.(type) {
	case *[]string:
		list, ok := value.([]any)
		texts := make([]string, len(list))
		for i := range list {
			texts[i], isText = list[i].(string)
			ok = ok && isText
		}
		if ok {
			*to = texts
			return nil
		}
	case *bool:
		if yes, ok := value.(bool); ok {
			*to = yes
			return nil
		}
	case *int, *int64:
		if isNumber {
			return f.set(strconv.FormatInt(number, 10))
		}
		if isText && IsSize(f.name) {
			return f.set(text)
		}
	default:
		if isText {
			return f.set(text)
		}
		if yes, ok := value.(bool); ok && isSwitch(f.name) {
			return f.set(strconv.FormatBool(yes))
		}
	}
	if isText {
		value = strconv.Quote(text)
	}
	return fmt.Errorf("%s = %v, want %s", f.name, value, allowed(f.name, f.to))
}

func (f field) set(text string) error {
	if err := Set(f.name, f.to, text); err != nil {
		return fmt.Errorf("%s = %q, %w", f.name, text, err)
	}
	return nil
}

// allowed describes the values a setting can have in a file.
func allowed(setting string, to any) string {
	switch to.(type) {
	case *[]string:
		return `a list, such as ["a", "b"]`
	case *bool:
		return "true or false"
	case *int, *int64:
		if IsSize(setting) {
			return sizes
		}
		return "a whole number"
	default:
		return "text in quotes"
	}
}

// Set parses the value of a setting from a flag, the environment or a string in a file. into is a
// *string, *bool, *int, *int64, *[]string (separated by commas) or an encoding.TextUnmarshaler. If
// the setting's name ends in _file or _dir, ~/ stands for the home directory; if it is a size (see IsSize),
// the number may have a unit; if it is a switch, true and false stand for the texts on and off. Errors describe what is allowed.
func Set(setting string, into any, text string) (err error) {
	switch to := into.(type) {
	case *string:
		*to = text
		if IsPath(setting) {
			*to, err = Path(text)
		} else if isSwitch(setting) {
			*to = onOrOff(text)
		}
		return err
	case *bool:
		*to, err = strconv.ParseBool(text)
	case *int:
		var n int64
		if n, err = whole(setting, text); err == nil && int64(int(n)) != n {
			err = strconv.ErrRange
		}
		*to = int(n)
	case *int64:
		*to, err = whole(setting, text)
	case *[]string:
		*to = nil
		for item := range strings.SplitSeq(text, ",") {
			item = strings.TrimSpace(item)
			if item != "" {
				*to = append(*to, item)
			}
		}
	case encoding.TextUnmarshaler:
		return to.UnmarshalText([]byte(text))
	default:
		panic(fmt.Sprintf("a setting of type %T", into))
	}
	if err != nil {
		return errors.New("want " + allowed(setting, into))
	}
	return nil
}

// isSwitch reports whether a setting of type string can be off.
func isSwitch(setting string) bool {
	return strings.HasPrefix(setting, "auto_") || setting == "avoid_slow_nodes" || setting == "heal_after"
}

// onOrOff normalizes the value of a switch. YAML turns an unquoted off into false.
func onOrOff(text string) string {
	switch yes, err := strconv.ParseBool(text); {
	case err != nil:
		return strings.ToLower(text)
	case yes:
		return "on"
	default:
		return "off"
	}
}

func whole(setting, text string) (int64, error) {
	if IsSize(setting) {
		return Size(text)
	}
	return strconv.ParseInt(text, 10, 64)
}

// Path expands a leading ~/ to the home directory, for paths that no shell has expanded.
func Path(text string) (string, error) {
	below, ok := strings.CutPrefix(filepath.ToSlash(text), "~/")
	if !ok {
		return text, nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("%s: %w", text, err)
	}
	return filepath.Join(home, below), nil
}

const sizes = `a number of bytes or a size, such as "128MiB"`

var sized = regexp.MustCompile(`^(?i)([0-9]+(?:\.[0-9]+)?) ?(?:([kmgt])(i?))?b?$`)

// Size parses a number of bytes, such as 134217728, 128MiB or 128Mi; 128MB and 128M are 128
// million.
func Size(text string) (int64, error) {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n, nil
	}
	found := sized.FindStringSubmatch(text)
	if found == nil {
		return 0, errors.New("want " + sizes)
	}
	step := 1000.0
	if found[3] != "" {
		step = 1024
	}
	number, err := strconv.ParseFloat(found[1], 64)
	bytes := number * math.Pow(step, float64(strings.Index(" kmgt", strings.ToLower(found[2]))))
	switch {
	case err != nil || bytes >= math.MaxInt64:
		return 0, strconv.ErrRange
	case bytes < 1 && number > 0, found[2] == "" && bytes != math.Trunc(bytes):
		return 0, errors.New("want " + sizes + ", not a part of a byte")
	}
	return int64(bytes), nil
}

// Flag makes a setting usable as a flag (pflag.Value). To is a pointer, as for Set.
type Flag struct {
	Setting string
	To      any
}

// Set parses text.
func (v *Flag) Set(text string) error { return Set(v.Setting, v.To, text) }

// Type returns the kind of value, for help texts.
func (v *Flag) Type() string {
	switch {
	case IsSize(v.Setting):
		return "size"
	case reflect.TypeOf(v.To) == reflect.TypeFor[*string]():
		return "string"
	default:
		return "int"
	}
}

// String returns the value, or "" if it is not set.
func (v *Flag) String() string {
	if value := reflect.ValueOf(v.To); value.IsValid() && !value.Elem().IsZero() {
		return fmt.Sprint(value.Elem())
	}
	return ""
}
