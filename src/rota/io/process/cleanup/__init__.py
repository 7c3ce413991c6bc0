"""What `exit_hooks` needs to flush a process's own files, and to spare those of other processes."""
