# The exception that longjmp throws. The libraries of Zig use it, but do not define it.
    .globl __c_longjmp
    .tagtype __c_longjmp i32
__c_longjmp:
