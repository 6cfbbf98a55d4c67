/*
 * Fuzzes a cluster with the messages of a malicious learner. The first byte of the input selects a
 * prepared cluster (a scene): whether the learner is confined to a path, and how long it has
 * already attacked. This way even a short input can start from a learner that has claims, files and
 * jobs, or has reached its quotas.
 */
#include <stdio.h>
#include <stdlib.h>

#include "fs/base/hash.h"
#include "fuzz.h"
#include "learner_scene.h"

enum { SCENES = 8, PRELUDE_BYTES_MAX = 32 << 10 };
/* The thorough check for damage costs as much as ten messages, so only some inputs get it. */
enum { LASTING_HARM_IN_ONE_OF = 16 };

static void require_no(const char *harm)
{
    if (harm) {
        fprintf(stderr, "%s\n", harm);
        abort();
    }
}

static void set_scene(struct scene *scene, uint32_t number)
{
    static const size_t prelude_bytes[SCENES / 2] = {0, 2 << 10, 8 << 10, PRELUDE_BYTES_MAX};
    static uint8_t prelude[PRELUDE_BYTES_MAX];
    for (size_t i = 0; i < sizeof prelude; i++)
        prelude[i] = (uint8_t)hash_number(i * SCENES + number);
    scene_open(scene, number % 2 ? "/ci" : "");
    scene_take_learner_over(scene);
    require_no(scene_attack(scene, prelude, prelude_bytes[number / 2]));
    nodes_checkpoint(scene->nodes);
}

/* The scenes are set up in the first call. libFuzzer makes that call with an empty input, so no
 * real input is credited with its coverage. */
void fuzz_learner(const uint8_t *data, size_t size)
{
    static struct scene scenes[SCENES];
    for (uint32_t number = 0; number < SCENES; number++)
        if (!scenes[number].nodes)
            set_scene(&scenes[number], number);
    if (!size)
        return;
    struct scene scene = scenes[data[0] % SCENES];
    nodes_rewind(scene.nodes);
    require_no(scene_attack(&scene, data + 1, size - 1));
    if (hash_bytes(0, data, size) % LASTING_HARM_IN_ONE_OF == 0)
        require_no(scene_lasting_harm(&scene));
}
