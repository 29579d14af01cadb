// Package virtual runs a test in virtual time, on a network in memory.
//
//	func TestSomething(t *testing.T) {
//		virtual.Run(t, func(t *testing.T) {
//			c := testcluster.New(t, cluster.Open, 3, nil)
//			...
//		})
//	}
//
// Time passes only while all goroutines wait. So a busy machine causes no timeout and no election, and a sleep costs
// only the work that is done meanwhile. This imposes some rules:
//
//   - Connections come from Listen, Dial or http.DefaultTransport. Time stands still while a goroutine waits for a real
//     socket or process.
//   - It also stands still while a goroutine waits for a sync.Mutex or a sync.Once. A lock that is held during a wait
//     must be a wait.Mutex.
//   - A loop must sleep or use the network, since computing takes no time.
//   - The script cannot have subtests. Call Run within each subtest instead.
//
// If time stands still, the test fails and prints the goroutines that are to blame.
//
// Each script has its own process, which repeats the test up to the call of Run. In a shared process, libraries would
// pass channels and timers from one test to another through their pools, which testing/synctest forbids.
package virtual
