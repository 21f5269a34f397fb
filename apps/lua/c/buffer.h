// Replaces Lua's string buffers, which make many intermediate strings. In the second edition, a buffer that
// outgrows `first` is a draft. It is the innermost draft whenever its function runs.

typedef struct {
    lua_State *L;
    char *data;
    size_t size, room;
    char first[64];
} Buffer;

static void buffer_start(lua_State *L, Buffer *buffer) {
    buffer->L = L;
    buffer->data = buffer->first;
    buffer->size = 0;
    buffer->room = sizeof buffer->first;
}

// The first edition grows a buffer by half. That much spare room could keep a long text from fitting.
enum { SPARE_MAX = 32 * 1024 };

static void buffer_grow(Buffer *buffer, size_t more) {
    size_t spare = IS_SECOND && buffer->size / 2 > SPARE_MAX ? SPARE_MAX : buffer->size / 2;
    size_t room = buffer->size + spare + more;
    if (buffer->data != buffer->first)
        buffer->data = IS_SECOND ? extend_text(buffer->L, room) : allocate(NULL, buffer->data, buffer->room, room);
    else if (IS_SECOND) buffer->data = memcpy(start_text(buffer->L, room), buffer->first, buffer->size);
    else buffer->data = memcpy(allocate(NULL, NULL, 0, room), buffer->first, buffer->size);
    buffer->room = room;
}

static void buffer_add(Buffer *buffer, const char *data, size_t size) {
    surcharge(1);
    if (size > buffer->room - buffer->size) buffer_grow(buffer, size);
    memcpy(buffer->data + buffer->size, data, size);
    buffer->size += size;
}

INLINE void buffer_add_byte(Buffer *buffer, char byte) {
    if (buffer->size == buffer->room) buffer_grow(buffer, 1);
    buffer->data[buffer->size++] = byte;
}

static void buffer_add_text(Buffer *buffer, const char *text) { buffer_add(buffer, text, strlen(text)); }

static void buffer_add_top(Buffer *buffer) {
    size_t size;
    const char *data = lua_tolstring(buffer->L, -1, &size);
    buffer_add(buffer, data, size);
    lua_pop(buffer->L, 1);
}

static void buffer_push(Buffer *buffer) {
    lua_State *L = buffer->L;
    if (IS_SECOND && buffer->data != buffer->first) {
        setsvalue2s(L, L->top, finish_text(L, buffer->size));
        L->top++;
    } else {
        if (buffer->data != buffer->first) allocate(NULL, buffer->data, buffer->room, buffer->size);
        lua_pushlstring(L, buffer->data, buffer->size);
    }
}

#undef luaL_addchar
#define luaL_Buffer Buffer
#define luaL_buffinit buffer_start
#define luaL_addlstring buffer_add
#define luaL_addchar buffer_add_byte
#define luaL_addvalue buffer_add_top
#define luaL_pushresult buffer_push
