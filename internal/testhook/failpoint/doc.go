// Package failpoint defines named places in the code where tests can make a process
// crash, to check the recovery after a restart.
//
// Point(name) does nothing in an ordinary build. In a build with the tag crashpoints,
// it ends the process with SIGKILL, as a machine failure would, if the environment
// variable MANYKV_CRASH is "name" or "name:n" and the process reaches the point for the
// first, or the n-th, time.
//
// The writes of a killed process stay in the page cache. So a crash point tests the
// order of steps, not whether a sync happened.
package failpoint
