/* jepsen/program/recorder.h - records the changes of all keys, and the holders of
 * locks, in changes.log while a program runs.
 *
 * Each node has its own watch, and a change gets the time at which the first one
 * delivers it. With a single watch, changes would get late times whenever its node lags
 * or is cut off, and would seem to follow a fault that they preceded. A watch that
 * fails resumes from the latest position of any watch. Only if no node has the changes
 * after that position does the log get a gap.
 *
 * The connections belong to kvjepsen, so the proxy neither counts nor disturbs them.
 * All functions but recorder_open() accept NULL, and then do nothing.
 *
 * Threads: the loop's thread. */
#ifndef KV_JEPSEN_PROGRAM_RECORDER_H
#define KV_JEPSEN_PROGRAM_RECORDER_H

#include "jepsen/run_internal.h"

struct recorder;

/* Runs the loop until the recording has begun, or for a few seconds. Call it before the
 * run's clock starts. After a failure it sets the run's `error`, and returns NULL. */
struct recorder *recorder_open(struct run_loop *l);

/* Call it every 10 ms. It sets the run's `error` if the file cannot be written. */
void recorder_tick(struct recorder *rec);

/* Call it at each tick after the program has ended. Returns true once the log has every
 * acknowledged write, or a gap in their place. */
bool recorder_drain(struct recorder *rec);

/* Frees the recorder. Run the loop once more before closing it. */
void recorder_close(struct recorder *rec);

#endif
