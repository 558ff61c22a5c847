package chaos

import "time"

// edit makes a change to the directory, and schedules the next. Often several teams change at once.
func (s *cluster) edit() {
	w, r := s.w, s.w.rng
	if w.calm {
		return
	}
	switch n := r.IntN(100); {
	case n < 60:
		s.write(s.pick(), false)
	case n < 70:
		delete(s.files, s.pick())
	case n < 75:
		s.revert(s.pick())
	case n < 80:
		s.copy(s.pick(), w.clusters[r.IntN(len(w.clusters))])
	case n < 88:
		s.handOver()
	case n < 89:
		s.loseFiles()
	default:
		for _, team := range teams {
			s.write(s.pickOf(team), false)
		}
	}
	if r.IntN(3) == 0 {
		s.restorePlatform()
	}
	clear(s.unreadable)
	if w.hit(FaultUnreadable) {
		s.unreadable[s.pick()] = true
	}
	s.look(false)
	w.after(w.pace(w.between(20*time.Millisecond, 900*time.Millisecond)), "edit "+string(s.cluster), s.edit)
}

// pick draws a file. The noisy team's are the most likely, and the platform's the least.
func (s *cluster) pick() slot {
	likely := []string{platform, teams[0], teams[0], teams[1], teams[1], noisy, noisy, noisy, noisy}
	return s.pickOf(likely[s.w.rng.IntN(len(likely))])
}

func (s *cluster) pickOf(namespace string) slot {
	own := slotsOf(namespace)
	return own[s.w.rng.IntN(len(own))]
}

// write puts a new version into a file.
func (s *cluster) write(to slot, careful bool) { s.put(to, s.w.object(s.cluster, to, careful)) }

func (s *cluster) put(to slot, content map[string]any) {
	f := &file{content: content}
	if old := s.files[to]; old != nil {
		f.before = old.content
	}
	s.files[to] = f
	s.exotic[to] = s.exotic[to] || f.spec()["rewrite"] == string(exotic)
}

// revert brings back the previous version of a file.
func (s *cluster) revert(of slot) {
	if f := s.files[of]; f != nil && f.before != nil {
		s.put(of, f.before)
	}
}

// copy takes over another cluster's version of a Mapping for all hostnames, as if both synced one repository.
func (s *cluster) copy(of slot, from *cluster) {
	if f := from.files[of]; f != nil && of.isMapping() && f.spec()["hostname"] == "*" {
		s.put(of, f.content)
	}
}

// handOver lets a team serve movingPath. A little later, the others delete their Mappings for it.
func (s *cluster) handOver() {
	heir := slot{teams[s.w.rng.IntN(len(teams))], moving}
	s.write(heir, true)
	s.w.after(s.w.between(0, time.Second), "hand over "+string(s.cluster), func() {
		if s.w.calm || s.files[heir] == nil {
			return
		}
		for _, team := range teams {
			if team != heir.namespace {
				delete(s.files, slot{team, moving})
			}
		}
		s.look(false)
	})
}

// loseFiles deletes many files, or all.
func (s *cluster) loseFiles() {
	keep := s.w.rng.IntN(3)
	for _, slot := range slots {
		if s.w.rng.IntN(3) >= keep {
			delete(s.files, slot)
		}
	}
	s.w.note("%s loses most of its files", s.cluster)
}

// restorePlatform writes the platform's files that are missing.
func (s *cluster) restorePlatform() {
	for _, slot := range slotsOf(platform) {
		if s.files[slot] == nil {
			s.write(slot, true)
		}
	}
}

// mend provides all that Mappings need, when the faults end. The teams' mistakes stay, except in Mappings that once
// were exotic: while the other Envoys serve such a version, one Envoy stays behind.
func (s *cluster) mend() {
	clear(s.unreadable)
	s.restorePlatform()
	if listener := (slot{platform, "listener"}); s.files[listener].spec()["securityModel"] != "XFP" {
		s.write(listener, true)
	}
	s.write(slot{platform, "secret"}, true)
	for _, team := range teams {
		for _, slot := range slotsOf(team) {
			if s.files[slot] == nil && slot.name == "service" || s.exotic[slot] {
				s.write(slot, true)
			}
		}
	}
	s.look(false)
}
