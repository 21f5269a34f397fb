// Garbage collection and drafts, which only the second edition has. See collector.h.

_Static_assert(sizeof(Draft) == sizeof(TString), "a draft becomes a string in place");

// The script may double its memory before the next collection, but only use half of what is free: Lua cannot
// collect at the moment when a table fails to grow.
static void collect(lua_State *L) {
    do singlestep(L);
    while (G(L)->gcstate != GCSpause);
    size_t pause = heap.bytes > PAUSE_BYTES ? heap.bytes : PAUSE_BYTES, half = (run.job.size - heap.bytes) / 2;
    if (pause > half) pause = half > PAUSE_MIN_BYTES ? half : PAUSE_MIN_BYTES;
    heap.collect_at = heap.bytes + pause;
}

// The collector's pace is fixed, because a script that stopped it would only run out of memory.
static int base_collectgarbage(lua_State *L) {
    enum { COLLECT, STEP, COUNT, SET_PAUSE, SET_MULTIPLIER, STOP, RESTART };
    static const char *const names[] = {"collect", "step", "count", "setpause", "setstepmul", "stop", "restart", NULL};
    int option = luaL_checkoption(L, 1, "collect", names);
    if (option == COLLECT || option == STEP) collect(L);
    if (option == STEP) lua_pushboolean(L, true);
    else if (option == COUNT) lua_pushnumber(L, heap.bytes / 1024.0);
    else lua_pushnumber(L, option == SET_PAUSE ? LUAI_GCPAUSE : option == SET_MULTIPLIER ? LUAI_GCMUL : 0);
    return 1;
}

// Starts a draft with room for a text of this size. This may collect garbage.
static char *start_text(lua_State *L, size_t size) {
    make_room(L, size);
    Draft *draft = allocate(NULL, NULL, 0, sizeof(Draft) + size + 1);
    draft->outer = heap.draft;
    heap.draft = draft;
    return draft->text;
}

// Makes room for a text of this size in the innermost draft. This may collect garbage.
static char *extend_text(lua_State *L, size_t size) {
    size_t block = offset_of(heap.draft) - TAG, bytes = sizeof(Draft) + size + 1;
    if (!fit(block, block_size(bytes))) {
        make_room(L, size);
        heap.draft = allocate(NULL, heap.draft, size_at(block) - TAG, bytes);
    }
    return heap.draft->text;
}

// Turns the innermost draft into a string of this size.
static TString *finish_text(lua_State *L, size_t size) {
    Draft *draft = heap.draft;
    heap.draft = draft->outer;
    fit(offset_of(draft) - TAG, block_size(sizeof(Draft) + size + 1));
    heap.finished = draft->text;
    TString *string = luaS_newlstr(L, draft->text, size);
    heap.finished = NULL;
    if (string != (TString *)draft) allocate(NULL, draft, 0, 0);
    return string;
}
