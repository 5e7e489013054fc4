mod damage;
mod environment;
mod replica;
