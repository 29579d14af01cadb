package wait

import "sync"

// Mutex is a lock that may be held while time passes: during a sleep, a call to another node or a
// write to the journal. Waiting for a sync.Mutex stops the clock of testing/synctest, so in a
// simulation its holder would never wake up.
//
// Callers get the lock in the order in which they ask. The zero value is unlocked.
type Mutex struct {
	mu            sync.Mutex // guards the fields below
	next, serving uint32     // the tickets of the next caller and of the holder; equal if there is no holder
	unlocked      sync.Cond
}

// Lock waits for the lock.
func (m *Mutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.unlocked.L == nil {
		m.unlocked.L = &m.mu
	}
	ticket := m.next
	m.next++
	for m.serving != ticket {
		m.unlocked.Wait()
	}
}

// TryLock takes the lock if it is free, and reports whether it was.
func (m *Mutex) TryLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.serving != m.next {
		return false
	}
	m.next++
	return true
}

// Unlock releases the lock.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.serving == m.next {
		panic("wait: unlock of an unlocked Mutex")
	}
	m.serving++
	m.unlocked.Broadcast()
}

// RWMutex is a Mutex that readers can share. As with sync.RWMutex, a waiting writer keeps new readers out.
type RWMutex struct {
	entry   Mutex // held by the writer, and briefly by each new reader
	readers sync.WaitGroup
}

// Lock waits until nobody else holds the lock.
func (m *RWMutex) Lock() {
	m.entry.Lock()
	m.readers.Wait()
}

// Unlock undoes Lock.
func (m *RWMutex) Unlock() { m.entry.Unlock() }

// RLock waits until no writer holds the lock or is ahead in the queue.
func (m *RWMutex) RLock() {
	m.entry.Lock()
	defer m.entry.Unlock()
	m.readers.Add(1)
}

// RUnlock undoes RLock.
func (m *RWMutex) RUnlock() { m.readers.Done() }
