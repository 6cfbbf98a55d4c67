/* What a learner with a modified daemon sends. The first byte says whether it is confined. */
#include <stdio.h>
#include <stdlib.h>

#include "fuzz.h"
#include "learner_scene.h"

void fuzz_learner(const uint8_t *data, size_t size)
{
    struct scene scene;
    if (!size)
        return;
    scene_open(&scene, data[0] & 1 ? "/ci" : "");
    scene_take_learner_over(&scene);
    const char *harm = scene_attack(&scene, data + 1, size - 1);
    if (harm) {
        fprintf(stderr, "%s\n", harm);
        abort();
    }
    scene_close(&scene);
}
