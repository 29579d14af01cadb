package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// find locates the process's group for a controller. cgroups(7) describes /proc/self/cgroup.
func find(root fs.FS, controller string) (*group, error) {
	g := &group{root: root}
	memberships, err := fs.ReadFile(root, "proc/self/cgroup")
	if errors.Is(err, fs.ErrNotExist) {
		return g, nil
	}
	if err != nil {
		return nil, err
	}
	var name string
	name, g.v1 = groupName(string(memberships), controller)
	if name == "" {
		return g, nil
	}
	mounts, err := fs.ReadFile(root, "proc/self/mountinfo")
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(mounts)) {
		m := parseMount(line)
		if g.v1 && m.kind == "cgroup" && hasItem(m.options, controller) || !g.v1 && m.kind == "cgroup2" {
			if dirs := m.dirs(root, name); len(dirs) > len(g.dirs) { // prefer the mount that shows most ancestors
				g.dirs = dirs
			}
		}
	}
	if len(g.dirs) == 0 {
		return nil, fmt.Errorf("the %s cgroup %s is not mounted, or cannot be read", controller, name)
	}
	return g, nil
}

// groupName returns the path of the process's group within its hierarchy, or "" if there is none. A controller
// belongs to version 2 unless a hierarchy of version 1 has it.
func groupName(memberships, controller string) (name string, v1 bool) {
	for line := range strings.Lines(memberships) {
		id, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ":")
		controllers, member, _ := strings.Cut(rest, ":")
		if hasItem(controllers, controller) {
			return member, true
		}
		if id == "0" {
			name = member
		}
	}
	return name, false
}

func hasItem(list, item string) bool { return slices.Contains(strings.Split(list, ","), item) }

// mount is a line of /proc/self/mountinfo; see proc_pid_mountinfo(5).
type mount struct {
	top     string // the group that appears at the mount point
	point   string
	kind    string // the type of the file system
	options string // the file system's options, which name the controllers in version 1
}

// parseMount returns the zero value for a line that lacks fields.
func parseMount(line string) mount {
	before, after, _ := strings.Cut(line, " - ")
	place, system := strings.Fields(before), strings.Fields(after)
	if len(place) < 5 || len(system) < 2 {
		return mount{}
	}
	return mount{top: unescape(place[3]), point: unescape(place[4]), kind: system[0], options: system[len(system)-1]}
}

func unescape(name string) string {
	if !strings.Contains(name, `\`) {
		return name
	}
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(name)
}

// dirs returns the directories of a group and of its ancestors up to the mount point, or nil if the mount does
// not show the group.
func (m mount) dirs(root fs.FS, name string) []string {
	below, ok := strings.CutPrefix(name+"/", strings.TrimSuffix(m.top, "/")+"/")
	if !ok || strings.Contains("/"+below, "/../") { // a group outside the cgroup namespace begins with /..
		return nil
	}
	dirs := []string{path.Join(".", m.point)}
	for part := range strings.FieldsFuncSeq(below, func(r rune) bool { return r == '/' }) {
		dirs = slices.Insert(dirs, 0, path.Join(dirs[0], part))
	}
	if _, err := fs.Stat(root, dirs[0]); err != nil {
		return nil
	}
	return dirs
}
