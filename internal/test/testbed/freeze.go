package testbed

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// Freeze sends SIGSTOP to a process, or, with a negative pid as in kill(2), to a process group, and returns when every
// thread stands still: until then a thread that runs may still answer.
func Freeze(ctx context.Context, pid int) error {
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		return fmt.Errorf("freeze process %d: %w", pid, err)
	}
	return poll(ctx, func() error {
		members := []int{pid}
		if pid < 0 {
			members = group(-pid)
		}
		if len(members) == 0 {
			return fmt.Errorf("process group %d is empty", -pid)
		}
		for _, member := range members {
			if err := standsStill(member); err != nil {
				return err
			}
		}
		return nil
	})
}

// standsStill returns an error unless all threads of a process are stopped.
func standsStill(pid int) error {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	if err != nil || len(threads) == 0 {
		return fmt.Errorf("process %d has no threads: %w", pid, errors.Join(fs.ErrNotExist, err))
	}
	for _, thread := range threads {
		stat, err := statOf(thread)
		if err != nil {
			return err
		}
		if stat[0] != "T" {
			return fmt.Errorf("%s is in state %s", thread, stat[0])
		}
	}
	return nil
}

// group returns the processes of a group that have not ended.
func group(pgid int) []int {
	processes, _ := filepath.Glob("/proc/[0-9]*")
	var pids []int
	for _, process := range processes {
		// One that is gone meanwhile is none.
		stat, err := statOf(process)
		if err != nil || stat[0] == "Z" || stat[2] != strconv.Itoa(pgid) {
			continue
		}
		if pid, err := strconv.Atoi(filepath.Base(process)); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

// statOf returns the fields of a process's or thread's stat from its state on: state, parent, group and more.
func statOf(dir string) ([]string, error) {
	raw, err := os.ReadFile(filepath.Join(dir, "stat"))
	if err != nil {
		return nil, err
	}
	// They follow the command's name, which is in parentheses.
	fields := strings.Fields(string(raw[strings.LastIndexByte(string(raw), ')')+1:]))
	if len(fields) < 3 {
		return nil, fmt.Errorf("%s has no state: %s", dir, raw)
	}
	return fields, nil
}
