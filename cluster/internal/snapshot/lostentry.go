package snapshot

import "github.com/manykv/manykv/fsm"

// TrimThrough removes the entries up to an index from the log, if the machine's state can stand in
// for them. Otherwise it leaves the log as it is. Raft must not be running, and the log must have
// passed datadir.CheckLog.
func (s *Store) TrimThrough(index uint64) error {
	if err := s.cover(index); err != nil {
		return err
	}
	note := s.Note()
	last, err := s.cfg.Log.LastIndex()
	if err != nil || note == nil || note.Index < index {
		return err
	}
	if index == last { // an empty log would otherwise count as lost
		alone := *note
		alone.Installed = true
		if err := s.take(&alone); err != nil {
			return err
		}
	}
	return s.cfg.Log.DeleteRange(0, index)
}

// cover takes a snapshot that includes an index, if that is necessary and possible.
func (s *Store) cover(index uint64) error {
	if covered, _ := s.Covered(); covered >= index || s.cfg.Machine.Position().Index < index || s.cfg.Owner.Held() != nil {
		return nil
	}
	note, err := s.noteOfState()
	if err != nil || note == nil {
		return err
	}
	switch err := s.cfg.State.Flush(); {
	case fsm.IsNoRoom(err), s.cfg.Owner.Held() != nil: // a machine that was damaged meanwhile may not be durable
		return nil
	case err != nil:
		return err
	}
	return s.takeLocal(note)
}
