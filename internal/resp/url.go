package resp

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Server is a database of a Redis server.
type Server struct {
	Addr           string
	TLS            *tls.Config // nil disables TLS
	User, Password string
	Database       int
	Timeout        time.Duration // for connecting, and for each read and write
}

const (
	usualPort = "6379"
	wanted    = "want redis://[[user]:password@]host[:port][/database], or rediss:// for TLS"
)

// ParseURL parses a Redis URL as other programs write it. Errors never contain the password.
func ParseURL(text string) (Server, error) {
	u, err := url.Parse(text)
	if err != nil {
		return Server{}, errors.New(wanted) // not err, which contains the text
	}
	s := Server{User: u.User.Username()}
	s.Password, _ = u.User.Password()
	switch {
	case u.Scheme != "redis" && u.Scheme != "rediss":
		return Server{}, fmt.Errorf("the scheme is %q, %s", u.Scheme, wanted)
	case u.Hostname() == "" || u.RawQuery != "" || u.Fragment != "":
		return Server{}, errors.New(wanted)
	}
	s.Addr = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), usualPort))
	if database := strings.Trim(u.Path, "/"); database != "" {
		if s.Database, err = strconv.Atoi(database); err != nil || s.Database < 0 {
			return Server{}, fmt.Errorf("the database is %q, want a number, 0 or more", database)
		}
	}
	if u.Scheme == "rediss" {
		s.TLS = &tls.Config{ServerName: u.Hostname(), MinVersion: tls.VersionTLS12}
	}
	return s, nil
}

// String returns the address without the user and password.
func (s *Server) String() string {
	scheme := "redis"
	if s.TLS != nil {
		scheme = "rediss"
	}
	return fmt.Sprintf("%s://%s/%d", scheme, s.Addr, s.Database)
}
