/* The entry points of the subcommands. */
#ifndef SUBCOMMANDS_H
#define SUBCOMMANDS_H

/* One for each subcommand: `argv[0]` is "lockfs NAME"; returns the exit code. */
int run_main(int argc, char *argv[]);
int lock_main(int argc, char *argv[]);
int unlock_main(int argc, char *argv[]);
int wait_main(int argc, char *argv[]);
int status_main(int argc, char *argv[]);
int ls_main(int argc, char *argv[]);
int jobs_main(int argc, char *argv[]);
int log_main(int argc, char *argv[]);
int top_main(int argc, char *argv[]);
int token_main(int argc, char *argv[]);
int check_main(int argc, char *argv[]);
int release_main(int argc, char *argv[]);
int break_main(int argc, char *argv[]);
int complete_main(int count, char *words[]);
int create_main(int argc, char *argv[]);
int set_main(int argc, char *argv[]);
int init_main(int argc, char *argv[]);
int join_main(int argc, char *argv[]);
int member_main(int argc, char *argv[]);
int doctor_main(int argc, char *argv[]);
int backup_main(int argc, char *argv[]);

#endif
